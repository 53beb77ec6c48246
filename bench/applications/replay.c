/* A single-threaded load generator that replays prepared requests.
 *
 *   replay [-z HOST:PORT]... [-r RATE -n STREAMS -s SEED -o LATENCIES]
 *          FILE WARM_UP_SECONDS SECONDS WAIT SETUP_REPLIES SETUP PORT:LAST_SLOT...
 *
 * Each client has one connection per port, and one unit in flight: it sends the unit's bytes to the
 * port of the unit's slot, and waits for all of its replies. After its last unit it starts over.
 * SETUP is sent once on each connection. If WAIT is 1, each unit that writes ends with WAIT 1 0.
 * The slot ranges are in ascending order. FILE holds 32-bit integers in this machine's byte order:
 *
 *   file:   clients, then each client
 *   client: units, then each unit
 *   unit:   slot, whether it writes, replies, bytes, then the bytes
 *
 * With -z, the clients are assigned to these addresses in turn, and send all units there.
 *
 * With -r, the loop is open. The clients are assigned to STREAMS in turn, each of which is a Poisson
 * process with an equal share of RATE units a second. A unit that is due takes an idle client of its
 * stream, or waits for one. Its latency counts from when it was due. For each unit, the file
 * LATENCIES gets the stream as a 32-bit integer, and the milliseconds as a float.
 *
 * After the warm-up, the program prints "ready", and waits for one byte on standard input. It then
 * measures for SECONDS or until standard input is closed, and prints one line of JSON. An error
 * reply, also inside an array, makes it exit with 1.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <math.h>
#include <netinet/tcp.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

enum { PORTS_MAX = 16, SLOTS = 16384, BUFFER_BYTES = 1 << 20, EVENTS = 256 };
enum { SILENCE_MS_MAX = 60000, FIRST_RANGE = 6, STREAMS_MAX = 64 };

static const char WAIT[] = "*3\r\n$4\r\nWAIT\r\n$1\r\n1\r\n$1\r\n0\r\n";

struct unit {
    uint32_t slot, replies, size;
    char *bytes;
};

struct connection {
    int socket;
    struct client *client;
};

struct client {
    struct connection connections[PORTS_MAX];
    struct unit *units;
    uint32_t count, next;
    long missing; /* values of the unit in flight; an array adds its items */
    char *input;
    int held; /* bytes in input */
    double sent_at;
    struct client *next_idle;
};

struct stream {
    double due_at;
    struct client *first_idle, *last_idle;
};

struct latency {
    uint32_t stream;
    float ms;
};

static struct client *clients;
static int client_count, ports[PORTS_MAX], port_count, poller;
static unsigned char owners[SLOTS]; /* positions in `ports` */
static char *zones[PORTS_MAX];
static struct stream streams[STREAMS_MAX];
static int zone_count, stream_count = 1, timer;
static double rate; /* 0 in a closed loop */
static struct latency *latencies;
static size_t done, latency_space;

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

static void read_exactly(FILE *file, void *into, size_t size) {
    if (fread(into, 1, size, file) != size) fail("the file of units is truncated");
}

static uint32_t read_number(FILE *file) {
    uint32_t number;
    read_exactly(file, &number, sizeof number);
    return number;
}

static void read_client(FILE *file, struct client *client, int waits) {
    client->count = read_number(file);
    client->units = calloc(client->count, sizeof *client->units);
    client->input = malloc(BUFFER_BYTES);
    for (struct unit *unit = client->units; unit < client->units + client->count; unit++) {
        unit->slot = read_number(file) % SLOTS;
        int writes = read_number(file);
        unit->replies = read_number(file);
        unit->size = read_number(file);
        read_exactly(file, unit->bytes = malloc(unit->size + sizeof WAIT), unit->size);
        if (waits && writes) {
            strcpy(unit->bytes + unit->size, WAIT);
            unit->size += strlen(WAIT);
            unit->replies++;
        }
    }
}

static void read_ranges(char **ranges) {
    for (int slot = 0; *ranges; ranges++) {
        int port, last, owner = 0;
        if (sscanf(*ranges, "%d:%d", &port, &last) != 2) fail("not PORT:LAST_SLOT: %s", *ranges);
        while (owner < port_count && ports[owner] != port) owner++;
        if (owner == PORTS_MAX) fail("more than %d ports", PORTS_MAX);
        if (owner == port_count) ports[port_count++] = port;
        while (slot <= last && slot < SLOTS) owners[slot++] = owner;
    }
}

static int connected(const char *host, int port) { /* the first write waits for the handshake */
    int one = 1, found = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port)};
    inet_pton(AF_INET, host, &address.sin_addr);
    if (connect(found, (struct sockaddr *)&address, sizeof address) && errno != EINPROGRESS)
        fail("port %d: %s", port, strerror(errno));
    fcntl(found, F_SETFL, 0);
    setsockopt(found, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    return found;
}

static void send_unit(struct connection *to, const struct unit *unit) {
    to->client->missing = unit->replies;
    to->client->sent_at = now();
    if (write(to->socket, unit->bytes, unit->size) != unit->size)
        fail("cannot send: %s", strerror(errno));
}

static void send_next(struct client *client) {
    struct unit *unit = &client->units[client->next];
    client->next = (client->next + 1) % client->count;
    send_unit(&client->connections[zone_count ? 0 : owners[unit->slot]], unit);
}

static int receive(struct connection *from) { /* 1 once the unit is answered */
    struct client *client = from->client;
    int taken = 0;
    int count = read(from->socket, client->input + client->held, BUFFER_BYTES - client->held);
    if (count <= 0) fail("the server closed a connection, or a value exceeds the buffer");
    client->held += count;
    for (;;) {
        char *line = client->input + taken, *end = memchr(line, '\n', client->held - taken);
        if (!end) break;
        int size = end + 1 - line, number = atoi(line + 1);
        if ((*line == '$' || *line == '=') && number >= 0) size += number + 2;
        if (taken + size > client->held) break;
        if (*line == '-') fail("%.*s", size, line);
        if ((*line == '*' || *line == '~') && number > 0) client->missing += number;
        if (*line == '%') client->missing += 2 * number;
        client->missing--;
        taken += size;
    }
    client->held -= taken;
    memmove(client->input, client->input + taken, client->held);
    return !client->missing;
}

static void record_latency(struct client *client) {
    if (done == latency_space) {
        latency_space = latency_space ? 2 * latency_space : 1 << 16;
        latencies = realloc(latencies, latency_space * sizeof *latencies);
    }
    uint32_t stream = (client - clients) % stream_count;
    latencies[done++] = (struct latency){stream, (now() - client->sent_at) * 1e3};
}

static int compare(const void *one, const void *two) {
    float a = ((const struct latency *)one)->ms, b = ((const struct latency *)two)->ms;
    return (a > b) - (a < b);
}

static void connect_client(struct client *client, const struct unit *setup) {
    for (int to = 0; to < (zone_count ? 1 : port_count); to++) {
        char host[16] = "127.0.0.1", *zone = zone_count ? zones[(client - clients) % zone_count] : 0;
        int port = ports[to];
        if (zone && sscanf(zone, "%15[^:]:%d", host, &port) != 2) fail("not HOST:PORT: %s", zone);
        struct connection *opened = &client->connections[to];
        *opened = (struct connection){connected(host, port), client};
        struct epoll_event event = {.events = EPOLLIN, .data.ptr = opened};
        epoll_ctl(poller, EPOLL_CTL_ADD, opened->socket, &event);
        if (setup->replies)
            for (send_unit(opened, setup); !receive(opened);) continue;
    }
}

static double interval(void) { return -log(1 - drand48()) * stream_count / rate; }

static void make_idle(struct client *client) {
    struct stream *stream = &streams[(client - clients) % stream_count];
    client->next_idle = NULL;
    if (stream->first_idle) stream->last_idle->next_idle = client;
    else stream->first_idle = client;
    stream->last_idle = client;
}

/* Sends the units that are due, and sets the timer; returns whether it is set. */
static int send_due(double ends_at, int *busy) {
    double earliest = INFINITY;
    for (struct stream *stream = streams; stream < streams + stream_count; stream++) {
        while (stream->first_idle && stream->due_at < ends_at) {
            if (stream->due_at > now()) {
                earliest = fmin(earliest, stream->due_at);
                break;
            }
            struct client *client = stream->first_idle;
            stream->first_idle = client->next_idle;
            send_next(client);
            client->sent_at = stream->due_at;
            stream->due_at += interval();
            ++*busy;
        }
    }
    struct itimerspec setting = {0};
    if (isfinite(earliest)) setting.it_value = (struct timespec){earliest, fmod(earliest, 1) * 1e9};
    timerfd_settime(timer, TFD_TIMER_ABSTIME, &setting, NULL); /* also clears an expiry */
    return isfinite(earliest);
}

static double run(double seconds) { /* returns the seconds until the last reply */
    double started = now(), ends_at = started + seconds;
    int busy = 0;
    done = 0;
    if (rate)
        for (int number = 0; number < stream_count; number++)
            streams[number].due_at = started + interval();
    else
        while (busy < client_count) send_next(&clients[busy++]);
    while ((rate && send_due(ends_at, &busy)) || busy) {
        struct epoll_event events[EVENTS];
        int ready = epoll_wait(poller, events, EVENTS, SILENCE_MS_MAX);
        if (!ready) fail("no reply for a minute");
        for (int position = 0; position < ready; position++) {
            if (events[position].data.ptr == &timer) continue;
            struct connection *from = events[position].data.ptr;
            if (!from) { /* standard input was closed */
                ends_at = 0;
            } else if (receive(from)) {
                record_latency(from->client);
                if (rate) make_idle(from->client);
                if (!rate && now() < ends_at) send_next(from->client);
                else busy--;
            }
        }
    }
    return now() - started;
}

static const char *read_options(int count, char **argv) { /* returns LATENCIES */
    const char *path = NULL;
    for (int option; (option = getopt(count, argv, "+z:r:n:s:o:")) != -1;) {
        if (option == 'z' && zone_count < PORTS_MAX) zones[zone_count++] = optarg;
        else if (option == 'r') rate = atof(optarg);
        else if (option == 'n') stream_count = atoi(optarg);
        else if (option == 's') srand48(atol(optarg));
        else if (option == 'o') path = optarg;
        else fail("an unknown option, or more than %d zones", PORTS_MAX);
    }
    if (stream_count < 1 || stream_count > STREAMS_MAX) fail("not 1 to %d streams", STREAMS_MAX);
    return path;
}

static void write_latencies(const char *path) {
    FILE *file = fopen(path, "wb");
    if (!file || fwrite(latencies, sizeof *latencies, done, file) != done || fclose(file))
        fail("%s: %s", path, strerror(errno));
}

int main(int count, char **argv) {
    const char *latencies_path = read_options(count, argv);
    argv += optind;
    if (count - optind <= FIRST_RANGE)
        fail("usage: replay [OPTIONS] FILE WARM_UP_SECONDS SECONDS WAIT SETUP_REPLIES SETUP "
             "PORT:LAST_SLOT...");
    FILE *file = fopen(argv[0], "rb");
    if (!file) fail("%s: %s", argv[0], strerror(errno));
    read_ranges(argv + FIRST_RANGE);
    struct unit setup = {.replies = atoi(argv[4]), .size = strlen(argv[5]), .bytes = argv[5]};
    poller = epoll_create1(0);
    timer = timerfd_create(CLOCK_MONOTONIC, 0);
    struct epoll_event expired = {.events = EPOLLIN, .data.ptr = &timer};
    epoll_ctl(poller, EPOLL_CTL_ADD, timer, &expired);
    client_count = read_number(file);
    clients = calloc(client_count, sizeof *clients);
    for (int number = 0; number < client_count; number++) {
        read_client(file, &clients[number], atoi(argv[3]));
        connect_client(&clients[number], &setup);
        if (rate) make_idle(&clients[number]);
    }
    run(atof(argv[1]));
    puts("ready");
    fflush(stdout);
    getchar();
    struct epoll_event closed = {.events = EPOLLIN | EPOLLONESHOT, .data.ptr = NULL};
    epoll_ctl(poller, EPOLL_CTL_ADD, STDIN_FILENO, &closed);
    clock_t cpu_before = clock();
    double seconds = run(atof(argv[2])), cpu = (double)(clock() - cpu_before) / CLOCKS_PER_SEC;
    if (!done) fail("no unit was due; raise the rate or the duration");
    if (latencies_path) write_latencies(latencies_path);
    qsort(latencies, done, sizeof *latencies, compare);
#define SHARE(share) latencies[(size_t)((done - 1) * share)].ms
    printf("{\"requests\": %zu, \"seconds\": %.6f, \"p50_ms\": %.4f, \"p99_ms\": %.4f, "
           "\"max_ms\": %.4f, \"cpu_seconds\": %.6f}\n",
           done, seconds, SHARE(0.5), SHARE(0.99), SHARE(1.0), cpu);
    return 0;
}
