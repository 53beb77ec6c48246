/* A single-threaded SET and GET load generator for redis-server and for cluster nodes.
 *
 *   load [OPTION...] MODE CLIENTS PIPELINE SECONDS KEYS SEED PORT:TAG[,TAG...] ...
 *
 * MODE is fill (set each key once, ignoring SECONDS), set, get, or wait (SET, then WAIT 1 0; a
 * request completes with the second reply). Each client has a connection to every port and one
 * pipeline in flight, of random keys that share a leader. A MOVED reply updates the tag's leader.
 * Prints a line once all connections have answered PING, and at the end a line of JSON. An
 * unexpected reply makes the program exit with status 1.
 *
 * The options are for the mode set, and one port:
 *   -s SHA      a write calls this script with the key and the value; it must return OK
 *   -g PERCENT  of the requests are GETs of the keys page:0 to page:99, which must hold 20,000 bytes
 *   -p PERCENT  of the requests are PUBLISH
 *   -w          each reply causes a new request, so PIPELINE are always in flight; no latencies
 *
 * SIGUSR1 says that a server was just killed. The run then ends once every client has resumed, and
 * resumed_at is the time of CLOCK_MONOTONIC at which the last one did.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

enum { TAGS_MAX = 1024, PORTS_MAX = 16, VALUE_BYTES = 64, BUFFER_BYTES = 1 << 16 };
enum { PAGES = 100, PAGE_BYTES = 20000, SHA_BYTES = 40 };

struct connection {
    int socket;
    struct client *client;
    char input[BUFFER_BYTES];
    int held; /* bytes in input */
};

struct client {
    struct connection *connections; /* one per port */
    int *tags;                      /* of the requests in flight */
    int replies_left, replies_all;
    double sent_at;
    int waits_since_kill;
    double first_wait, resumed_at;
};

static char *tag_names[TAGS_MAX];
static int tag_owners[TAGS_MAX], tags, ports[PORTS_MAX], port_count;
static int fill, get, wait, clients, pipeline, poller;
static int slides, page_percent, publish_percent, resumed_clients;
static char *script;
static volatile sig_atomic_t was_killed;
static long keys_per_tag, filled, done, moved, refused;
static double ends_at, resumed_at;
static float *latencies;
static size_t latency_count, latency_space;
static unsigned long rng_state;
static char value[VALUE_BYTES + 1];

static void fail(const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    vfprintf(stderr, format, arguments);
    fprintf(stderr, "\n");
    exit(1);
}

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static unsigned long draw(unsigned long below) { /* xorshift64 */
    rng_state ^= rng_state << 13;
    rng_state ^= rng_state >> 7;
    rng_state ^= rng_state << 17;
    return (rng_state >> 11) % below;
}

static int other_tag_of(int owner) {
    for (;;) {
        int tag = draw(tags);
        if (tag_owners[tag] == owner) return tag;
    }
}

static int write_request(char *output, const char *key, int length) { /* returns its size */
    int share = page_percent || publish_percent ? draw(100) : 0, size;
    if (get) return sprintf(output, "*2\r\n$3\r\nGET\r\n$%d\r\n%s\r\n", length, key);
    if (share < page_percent) {
        int page = draw(PAGES);
        return sprintf(output, "*2\r\n$3\r\nGET\r\n$%d\r\npage:%d\r\n", page < 10 ? 6 : 7, page);
    }
    if (share < page_percent + publish_percent)
        size = sprintf(output, "*3\r\n$7\r\nPUBLISH\r\n");
    else if (script)
        size = sprintf(output, "*5\r\n$7\r\nEVALSHA\r\n$%d\r\n%s\r\n$1\r\n1\r\n", SHA_BYTES, script);
    else
        size = sprintf(output, "*3\r\n$3\r\nSET\r\n");
    return size + sprintf(output + size, "$%d\r\n%s\r\n$%d\r\n%s\r\n", length, key, VALUE_BYTES, value);
}

static int send_requests(struct client *client, int wanted) { /* 0 when there are no more */
    static char output[BUFFER_BYTES];
    int size = 0, count = 0, owner = -1, tag = 0;
    if (!fill && client->sent_at && now() >= ends_at) return 0; /* the first are always sent */
    while (count < wanted) {
        long number;
        char key[64];
        if (fill) {
            if (filled == keys_per_tag * tags) break;
            tag = filled / keys_per_tag;
            if (owner >= 0 && tag_owners[tag] != owner) break;
            number = filled++ % keys_per_tag;
        } else {
            tag = owner < 0 ? (int)draw(tags) : other_tag_of(owner);
            number = draw(keys_per_tag);
        }
        owner = tag_owners[tag];
        client->tags[count++] = tag;
        int length = sprintf(key, "key:{%s}:%06ld", tag_names[tag], number);
        size += write_request(output + size, key, length);
        if (wait) size += sprintf(output + size, "*3\r\n$4\r\nWAIT\r\n$1\r\n1\r\n$1\r\n0\r\n");
    }
    if (!count) return 0;
    client->replies_all = client->replies_left += wait ? 2 * count : count;
    client->sent_at = now();
    if (write(client->connections[owner].socket, output, size) != size)
        fail("cannot send: %s", strerror(errno));
    return 1;
}

static void note_kill(int) { was_killed = 1; }

/* A client's first reply after a kill may be one of the dead server, but its second cannot. So it
 * has resumed at the end of the longer of these two waits. */
static void note_wait_after_kill(struct client *client) {
    double time = now(), waited = time - client->sent_at;
    if (client->waits_since_kill++ == 0) {
        client->first_wait = waited;
        client->resumed_at = time;
    } else if (client->waits_since_kill == 2) {
        if (waited > client->first_wait) client->resumed_at = time;
        if (client->resumed_at > resumed_at) resumed_at = client->resumed_at;
        if (++resumed_clients == clients) ends_at = time;
    }
}

static void handle_reply(struct client *client, const char *line) {
    int position = client->replies_all - client->replies_left--;
    if (!strncmp(line, "-MOVED", 6)) {
        int port = atoi(strrchr(line, ':') + 1), owner = 0;
        while (owner < port_count && ports[owner] != port) owner++;
        if (owner == port_count) fail("MOVED to an unknown port: %.80s", line);
        tag_owners[client->tags[position]] = owner;
        moved++;
    } else if (line[0] == '-') {
        if (!refused++) fprintf(stderr, "%.80s\n", line);
    } else if (wait && position % 2) {
        if (line[0] != ':' || atoi(line + 1) < 1) fail("WAIT answered %.80s", line);
        done++;
    } else if (get) {
        if (atoi(line + 1) != VALUE_BYTES) fail("GET answered %.80s", line);
        done++;
    } else if (page_percent && line[0] == '$') {
        if (atoi(line + 1) != PAGE_BYTES) fail("GET answered %.80s", line);
        done++;
    } else if (publish_percent && line[0] == ':') {
        done++;
    } else {
        if (strncmp(line, "+OK", 3)) fail("SET answered %.80s", line);
        if (!wait) done++;
    }
    if (slides) send_requests(client, 1);
    if (slides || client->replies_left) return;
    if (was_killed) note_wait_after_kill(client);
    if (latency_count == latency_space) {
        latency_space = latency_space ? 2 * latency_space : 1 << 16;
        latencies = realloc(latencies, latency_space * sizeof *latencies);
    }
    latencies[latency_count++] = (now() - client->sent_at) * 1e3;
}

static void receive(struct connection *from) {
    int capacity = BUFFER_BYTES - 1 - from->held, taken = 0;
    int count = read(from->socket, from->input + from->held, capacity);
    if (count <= 0) fail("the server closed a connection");
    from->held += count;
    from->input[from->held] = 0;
    for (;;) {
        char *line = from->input + taken, *end = memchr(line, '\n', from->held - taken);
        if (!end) break;
        int size = end + 1 - line;
        if (line[0] == '$' && line[1] != '-') size += atoi(line + 1) + 2;
        if (taken + size > from->held) break;
        handle_reply(from->client, line);
        taken += size;
    }
    from->held -= taken;
    memmove(from->input, from->input + taken, from->held);
}

static int connected(int port) {
    int one = 1, found = socket(AF_INET, SOCK_STREAM, 0);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port)};
    inet_pton(AF_INET, "127.0.0.1", &address.sin_addr);
    if (connect(found, (struct sockaddr *)&address, sizeof address))
        fail("port %d: %s", port, strerror(errno));
    setsockopt(found, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    if (write(found, "*1\r\n$4\r\nPING\r\n", 14) != 14) fail("cannot send: %s", strerror(errno));
    return found;
}

static void await_pong(int socket) {
    char reply[256] = "";
    recv(socket, reply, 7, MSG_WAITALL);
    if (!strcmp(reply, "+PONG\r\n")) return;
    recv(socket, reply + strlen(reply), sizeof reply - 8, MSG_DONTWAIT);
    fail("PING answered '%.*s'", (int)strcspn(reply, "\r"), reply);
}

static int compare(const void *one, const void *two) {
    float a = *(const float *)one, b = *(const float *)two;
    return (a > b) - (a < b);
}

int main(int count, char **argv) {
    for (int option; (option = getopt(count, argv, "+s:g:p:w")) != -1;) {
        if (option == 's' && strlen(optarg) == SHA_BYTES) script = optarg;
        else if (option == 'g') page_percent = atoi(optarg);
        else if (option == 'p') publish_percent = atoi(optarg);
        else if (option == 'w') slides = 1;
        else fail("the options are -s SHA, -g PERCENT, -p PERCENT and -w");
    }
    count -= optind - 1, argv += optind - 1;
    if (count < 8) fail("usage: load [OPTION...] MODE CLIENTS PIPELINE SECONDS KEYS SEED PORT:TAG,... ...");
    fill = !strcmp(argv[1], "fill");
    get = !strcmp(argv[1], "get");
    wait = !strcmp(argv[1], "wait");
    clients = atoi(argv[2]);
    pipeline = atoi(argv[3]);
    if (pipeline < 1 || pipeline > 256) fail("a pipeline has 1 to 256 requests");
    rng_state = atol(argv[6]) * 2654435761UL + 88172645463325252UL;
    memset(value, 'x', VALUE_BYTES);
    for (int position = 7; position < count && port_count < PORTS_MAX; position++, port_count++) {
        char *names = strchr(argv[position], ':');
        ports[port_count] = atoi(argv[position]);
        for (char *name = strtok(names + 1, ","); name && tags < TAGS_MAX; name = strtok(0, ",")) {
            tag_owners[tags] = port_count;
            tag_names[tags++] = name;
        }
    }
    keys_per_tag = (atol(argv[5]) + tags - 1) / tags;
    struct rlimit files;
    getrlimit(RLIMIT_NOFILE, &files);
    files.rlim_cur = files.rlim_max;
    setrlimit(RLIMIT_NOFILE, &files);
    signal(SIGUSR1, note_kill);
    poller = epoll_create1(0);
    struct client *all = calloc(clients, sizeof *all);
    for (int number = 0; number < clients; number++) {
        all[number].tags = calloc(2 * pipeline, sizeof(int));
        all[number].connections = calloc(port_count, sizeof(struct connection));
        for (int to = 0; to < port_count; to++) {
            struct connection *opened = &all[number].connections[to];
            opened->socket = connected(ports[to]);
            opened->client = &all[number];
            struct epoll_event event = {.events = EPOLLIN, .data.ptr = opened};
            epoll_ctl(poller, EPOLL_CTL_ADD, opened->socket, &event);
        }
    }
    for (int number = 0; number < clients; number++)
        for (int to = 0; to < port_count; to++) await_pong(all[number].connections[to].socket);
    puts("connected");
    fflush(stdout);
    double started = now();
    ends_at = started + atof(argv[4]);
    int busy = 0;
    for (int number = 0; number < clients; number++) busy += send_requests(&all[number], pipeline);
    while (busy) {
        struct epoll_event events[256];
        int ready = epoll_wait(poller, events, 256, -1);
        for (int position = 0; position < ready; position++) {
            struct connection *from = events[position].data.ptr;
            receive(from);
            if (!from->client->replies_left && !send_requests(from->client, pipeline)) busy--;
        }
    }
    double seconds = now() - started;
    qsort(latencies, latency_count, sizeof *latencies, compare);
#define SHARE(share) (latency_count ? latencies[(size_t)((latency_count - 1) * share)] : 0.0)
    printf("{\"requests\": %ld, \"seconds\": %.6f, \"moved\": %ld, \"refused\": %ld, "
           "\"p50_ms\": %.4f, \"p99_ms\": %.4f, \"max_ms\": %.4f, \"resumed_at\": %.6f}\n",
           done, seconds, moved, refused, SHARE(0.5), SHARE(0.99), SHARE(1.0),
           resumed_clients == clients ? resumed_at : 0);
    return 0;
}
