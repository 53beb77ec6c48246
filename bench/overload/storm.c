/* Offers one request to local servers as a connection pool does, with timeouts and one retry.
 *
 *   storm SECONDS RATE CLIENTS TIMEOUT POOLED ONCE LOGIN REQUEST PORT...
 *
 * Requests arrive at RATE a second, or CLIENTS are always in flight. A request takes the connection
 * that was idle last, or opens one, which counts against its TIMEOUT. A request that times out closes
 * its connection, and is retried once. POOLED connections are open at the start. If ONCE is 1, a
 * connection is closed after its reply. A new connection first sends LOGIN, unless that is empty, and
 * awaits a status. REQUEST must have an integer reply.
 *
 * Prints the share of RATE that it could offer, and the timely replies a second in each tenth of the run.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

enum { FILES = 1 << 16, STEP = 256, PARTS = 10, LOCAL_PORT_RANGE = 51 /* since Linux 6.3 */ };
enum state { IDLE, CONNECTING, WAITING };

/* By descriptor. Those with a request form a ring, oldest first, whose head is links[0]. */
static struct link {
    enum state state;
    double deadline;
    int may_retry, before, after;
} links[FILES];

static int idle[FILES], idle_count, busy_count, poller, port_count, next_port, once;
static char **ports, *login, *request;
static double timeout;

static void fail(const char *what) {
    perror(what);
    exit(1);
}

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static void say(int fd, const char *text) {
    send(fd, text, strlen(text), MSG_NOSIGNAL | MSG_DONTWAIT);
}

static void watch(int fd, int operation, unsigned events) {
    struct epoll_event event = {events, {.fd = fd}};
    epoll_ctl(poller, operation, fd, &event);
}

static int open_link(int flags) {
    int port = atoi(ports[next_port++ % port_count]), fd = socket(AF_INET, SOCK_STREAM | flags, 0);
    struct sockaddr_in to = {AF_INET, htons(port), {htonl(INADDR_LOOPBACK)}};
    /* Without a range, Linux searches all even ports before it tries an odd one. */
    unsigned range = 60999u << 16 | 32768;
    if (fd < 0 || fd >= FILES) fail("storm: socket");
    setsockopt(fd, IPPROTO_IP, LOCAL_PORT_RANGE, &range, sizeof range);
    if (connect(fd, (struct sockaddr *)&to, sizeof to) && errno != EINPROGRESS) fail("storm: connect");
    return fd;
}

static void begin(int may_retry) {
    int is_new = !idle_count, fd = is_new ? open_link(SOCK_NONBLOCK) : idle[--idle_count];
    if (is_new) watch(fd, EPOLL_CTL_ADD, EPOLLOUT);
    else say(fd, request);
    links[fd] = (struct link){is_new ? CONNECTING : WAITING, now() + timeout, may_retry, links[0].before, 0};
    links[links[0].before].after = fd;
    links[0].before = fd;
    busy_count++;
}

static void end(int fd) {
    links[links[fd].before].after = links[fd].after;
    links[links[fd].after].before = links[fd].before;
    links[fd].state = IDLE;
    busy_count--;
}

static void expire(double time) {
    for (int fd; (fd = links[0].after) && links[fd].deadline < time;) {
        int may_retry = links[fd].may_retry;
        end(fd);
        close(fd);
        if (may_retry) begin(0);
    }
}

/* Handles an event, and returns whether it was a timely reply. */
static int advance(int fd) {
    char reply[1000];
    if (links[fd].state == IDLE) { /* the server has closed it */
        watch(fd, EPOLL_CTL_DEL, 0);
        return 0;
    }
    if (links[fd].state == CONNECTING) {
        links[fd].state = WAITING;
        say(fd, *login ? login : request);
        watch(fd, EPOLL_CTL_MOD, EPOLLIN);
        return 0;
    }
    char type = recv(fd, reply, sizeof reply, MSG_DONTWAIT) > 0 ? reply[0] : 0;
    if (type == '+') {
        say(fd, request);
        return 0;
    }
    end(fd);
    if (type == ':' && !once) idle[idle_count++] = fd;
    else close(fd);
    return type == ':' && now() <= links[fd].deadline;
}

static void open_pool(int pooled) {
    char reply[100];
    while (idle_count < pooled) {
        int fd = idle[idle_count++] = open_link(0);
        say(fd, "PING\r\n");
        if (recv(fd, reply, sizeof reply, 0) <= 0) fail("storm: PING");
        watch(fd, EPOLL_CTL_ADD, EPOLLIN);
    }
}

int main(int count, char **words) {
    if (count < 10) {
        fputs("usage: storm SECONDS RATE CLIENTS TIMEOUT POOLED ONCE LOGIN REQUEST PORT...\n", stderr);
        return 2;
    }
    double seconds = atof(words[1]), rate = atof(words[2]), elapsed;
    int clients = atoi(words[3]);
    long offered = 0, timely[PARTS] = {0};
    timeout = atof(words[4]), once = atoi(words[6]), login = words[7], request = words[8];
    ports = words + 9, port_count = count - 9;

    struct rlimit files;
    getrlimit(RLIMIT_NOFILE, &files);
    files.rlim_cur = files.rlim_max;
    setrlimit(RLIMIT_NOFILE, &files);
    poller = epoll_create1(0);
    open_pool(atoi(words[5]));

    for (double began = now(); (elapsed = now() - began) < seconds;) {
        struct epoll_event events[STEP];
        for (int step = 0; step < STEP && (offered < rate * elapsed || busy_count < clients); step++) {
            begin(1);
            offered++;
        }
        expire(began + elapsed);
        int ready = epoll_wait(poller, events, STEP, offered < rate * elapsed ? 0 : 1);
        for (int at = 0; at < ready; at++) timely[(int)(elapsed / seconds * PARTS)] += advance(events[at].data.fd);
    }
    printf("%f\n", rate ? offered / (rate * seconds) : 1);
    for (int part = 0; part < PARTS; part++) printf("%f\n", timely[part] / (seconds / PARTS));
    return 0;
}
