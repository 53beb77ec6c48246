/* A library for LD_PRELOAD that stops a process's clocks at SIGWINCH. No timer fires afterwards, so
 * the work for a request does not depend on how slowly the process runs.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <signal.h>
#include <sys/epoll.h>
#include <time.h>

enum { CLOCKS = 8, SECOND = 1000000000, DAY = 86400, STEP_NS = 250 };

static int (*real_gettime)(clockid_t, struct timespec *);
static int (*real_wait)(int, struct epoll_event *, int, int, const sigset_t *);
static struct timespec frozen[CLOCKS];
static volatile sig_atomic_t is_frozen;

static void freeze(int number) {
    for (int clock = 0; clock < CLOCKS; clock++) real_gettime(clock, &frozen[clock]);
    is_frozen = 1;
}

__attribute__((constructor)) static void set_up(void) {
    real_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    real_wait = dlsym(RTLD_NEXT, "epoll_pwait");
    signal(SIGWINCH, freeze);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = 0;
    if (is_frozen && clock >= 0 && clock < CLOCKS) {
        /* The server distrusts a wall clock that does not advance between two readings. */
        if (clock == CLOCK_REALTIME && (frozen[clock].tv_nsec += STEP_NS) >= SECOND)
            frozen[clock] = (struct timespec){frozen[clock].tv_sec + 1, 0};
        *time = frozen[clock];
    } else {
        result = real_gettime(clock, time);
    }
    /* The kernel gets the deadlines of locks by this clock. Past ones would make threads spin. */
    if (clock == CLOCK_MONOTONIC) time->tv_sec += DAY;
    return result;
}

int epoll_pwait(int poll, struct epoll_event *events, int count, int ms, const sigset_t *mask) {
    return real_wait(poll, events, count, is_frozen && ms > 0 ? 1000 : ms, mask);
}

/* No timer would rearm the server's watchdog, so it is never set. */
int setitimer(int which, const void *value, void *old) { return 0; }
