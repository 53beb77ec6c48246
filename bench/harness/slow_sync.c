/* A library for LD_PRELOAD that makes fsync and fdatasync last at least BENCH_SYNC_NS. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdint.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

enum { SECOND = 1000000000 };

static int (*real_fsync)(int), (*real_fdatasync)(int);
static int64_t duration;

__attribute__((constructor)) static void set_up(void) {
    real_fsync = dlsym(RTLD_NEXT, "fsync");
    real_fdatasync = dlsym(RTLD_NEXT, "fdatasync");
    duration = atoll(getenv("BENCH_SYNC_NS"));
}

static int64_t now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (int64_t)time.tv_sec * SECOND + time.tv_nsec;
}

static void sleep_until(int64_t end) {
    struct timespec time = {end / SECOND, end % SECOND};
    while (now() < end) clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &time, NULL);
}

static int slowly(int (*sync)(int), int file) {
    int64_t end = now() + duration;
    int result = sync(file), error = errno;
    sleep_until(end);
    errno = error;
    return result;
}

int fsync(int file) { return slowly(real_fsync, file); }

int fdatasync(int file) { return slowly(real_fdatasync, file); }
