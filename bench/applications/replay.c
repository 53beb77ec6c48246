/* A single-threaded load generator that replays prepared requests.
 *
 *   replay FILE SECONDS PORT...
 *
 * Each client has one connection per port, and one unit in flight: it sends the unit's bytes, and
 * waits for all of its replies. After its last unit it starts over. FILE holds 32-bit integers in
 * this machine's byte order:
 *
 *   file:   clients, then each client
 *   client: setup units, measured units, then each unit. Setup units are sent once, and not timed.
 *   unit:   position of its port, replies, bytes, then the bytes
 *
 * Prints one line of JSON. An error reply, also inside an array, makes the program exit with 1.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

enum { PORTS_MAX = 16, BUFFER_BYTES = 1 << 20, EVENTS = 256, SILENCE_MS_MAX = 60000 };

struct unit {
    uint32_t port, replies, size;
    char *bytes;
};

struct client {
    int sockets[PORTS_MAX];
    struct unit *units;
    uint32_t setup, count, next; /* `count` includes the setup units */
    long missing;                /* values of the unit in flight; an array adds its items */
    int socket;                  /* that the unit was sent on */
    char *input;
    int held; /* bytes in input */
    double sent_at;
};

static float *latencies;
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

static void read_client(FILE *file, struct client *client) {
    client->setup = read_number(file);
    client->count = client->setup + read_number(file);
    client->units = calloc(client->count, sizeof *client->units);
    client->input = malloc(BUFFER_BYTES);
    for (struct unit *unit = client->units; unit < client->units + client->count; unit++) {
        unit->port = read_number(file);
        unit->replies = read_number(file);
        unit->size = read_number(file);
        read_exactly(file, unit->bytes = malloc(unit->size), unit->size);
    }
}

static int connected(int port) {
    int one = 1, found = socket(AF_INET, SOCK_STREAM, 0);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port)};
    inet_pton(AF_INET, "127.0.0.1", &address.sin_addr);
    if (connect(found, (struct sockaddr *)&address, sizeof address))
        fail("port %d: %s", port, strerror(errno));
    setsockopt(found, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    return found;
}

static void send_unit(struct client *client) {
    if (client->next == client->count) client->next = client->setup;
    struct unit *unit = &client->units[client->next++];
    client->missing = unit->replies;
    client->socket = client->sockets[unit->port];
    client->sent_at = now();
    if (write(client->socket, unit->bytes, unit->size) != unit->size)
        fail("cannot send: %s", strerror(errno));
}

static int receive(struct client *client) { /* 1 once the unit is answered */
    int taken = 0;
    int count = read(client->socket, client->input + client->held, BUFFER_BYTES - client->held);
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
    latencies[done++] = (now() - client->sent_at) * 1e3;
}

static int compare(const void *one, const void *two) {
    float a = *(const float *)one, b = *(const float *)two;
    return (a > b) - (a < b);
}

int main(int count, char **argv) {
    if (count < 4 || count > 3 + PORTS_MAX) fail("usage: replay FILE SECONDS PORT...");
    FILE *file = fopen(argv[1], "rb");
    if (!file) fail("%s: %s", argv[1], strerror(errno));
    int busy = read_number(file), poller = epoll_create1(0);
    struct client *all = calloc(busy, sizeof *all);
    for (struct client *client = all; client < all + busy; client++) {
        read_client(file, client);
        for (int to = 0; to < count - 3; to++) {
            struct epoll_event event = {.events = EPOLLIN, .data.ptr = client};
            client->sockets[to] = connected(atoi(argv[3 + to]));
            epoll_ctl(poller, EPOLL_CTL_ADD, client->sockets[to], &event);
        }
        while (client->next < client->setup)
            for (send_unit(client); !receive(client);) continue;
    }
    double started = now(), ends_at = started + atof(argv[2]);
    for (struct client *client = all; client < all + busy; client++) send_unit(client);
    while (busy) {
        struct epoll_event events[EVENTS];
        int ready = epoll_wait(poller, events, EVENTS, SILENCE_MS_MAX);
        if (!ready) fail("no reply for a minute");
        for (int position = 0; position < ready; position++) {
            struct client *client = events[position].data.ptr;
            if (!receive(client)) continue;
            record_latency(client);
            if (now() < ends_at) send_unit(client);
            else busy--;
        }
    }
    double seconds = now() - started;
    qsort(latencies, done, sizeof *latencies, compare);
#define SHARE(share) latencies[(size_t)((done - 1) * share)]
    printf("{\"requests\": %zu, \"seconds\": %.6f, \"p50_ms\": %.4f, \"p99_ms\": %.4f, "
           "\"max_ms\": %.4f}\n",
           done, seconds, SHARE(0.5), SHARE(0.99), SHARE(1.0));
    return 0;
}
