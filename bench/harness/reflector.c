/* Returns each IPv4 packet of a tun device to its sender's host after a delay.
 *
 *   reflector DESCRIPTOR DELAY_NS
 *
 * It swaps the source and the destination address, which keeps the checksums valid. A connection to
 * the device's far address thus reaches a local port, with this delay in each direction.
 */
#define _GNU_SOURCE
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

enum { MTU = 9000, SOURCE_AT = 12, DESTINATION_AT = 16, ADDRESS_BYTES = 4, SECOND = 1000000000 };

struct packet {
    struct packet *next;
    long long due;
    int size;
    char bytes[];
};

static struct packet *first, *last;

static long long now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (long long)time.tv_sec * SECOND + time.tv_nsec;
}

static void fail(const char *what) {
    perror(what);
    exit(1);
}

static void receive(int device, long long delay) {
    char bytes[MTU];
    int size = read(device, bytes, MTU);
    if (size < 0) fail("reflector: read");
    if (size < DESTINATION_AT + ADDRESS_BYTES || bytes[0] >> 4 != 4) return;
    struct packet *packet = malloc(sizeof *packet + size);
    *packet = (struct packet){NULL, now() + delay, size};
    memcpy(packet->bytes, bytes, size);
    memcpy(packet->bytes + SOURCE_AT, bytes + DESTINATION_AT, ADDRESS_BYTES);
    memcpy(packet->bytes + DESTINATION_AT, bytes + SOURCE_AT, ADDRESS_BYTES);
    if (first) last->next = packet;
    else first = packet;
    last = packet;
}

int main(int count, char **argv) {
    if (count != 3) return fputs("usage: reflector DESCRIPTOR DELAY_NS\n", stderr), 1;
    struct pollfd device = {.fd = atoi(argv[1]), .events = POLLIN};
    long long delay = atoll(argv[2]);
    prctl(PR_SET_TIMERSLACK, 1);
    for (;;) {
        long long left = 0;
        while (first && (left = first->due - now()) <= 0) {
            struct packet *sent = first;
            if (write(device.fd, sent->bytes, sent->size) < 0) fail("reflector: write");
            first = sent->next;
            free(sent);
        }
        struct timespec timeout = {left / SECOND, left % SECOND};
        if (ppoll(&device, 1, first ? &timeout : NULL, NULL) > 0) receive(device.fd, delay);
    }
}
