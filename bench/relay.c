/* relay: forwards TCP connections on the loopback interface, and holds back every byte for a time, as a distant network would.
 *
 *   relay PORT:TARGET_PORT...   prints a line when it listens, and runs until standard input ends
 *
 * Each line of standard input sets the round-trip time in milliseconds, and is answered with a line. Half of it passes in each
 * direction. It is 0 at first. There is no loss and no limit on bandwidth. Each direction of a connection has a thread. */
#define _GNU_SOURCE
#include "wire.h"

#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

enum { CHUNK_BYTES = 1 << 16, CONNECT_TRIES = 100, CONNECT_PAUSE_US = 10000 };

/* What one read gave. No bytes: the end of the stream. */
struct chunk {
    struct chunk *next;
    uint64_t due_ns;
    ssize_t count;
    uint8_t bytes[];
};

struct direction { int from, to; };
struct route { int fd, target_port; };

static _Atomic uint64_t one_way_ns;

static struct sockaddr_in loopback(int port) {
    return (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons((uint16_t)port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
}

static void *copy_of(const void *bytes, size_t count) {
    void *copy = malloc(count);
    if (!copy) die_errno("malloc");
    return memcpy(copy, bytes, count);
}

static pthread_t start(void *(*run)(void *), void *argument) {
    pthread_t thread;
    if (pthread_create(&thread, NULL, run, argument)) die("relay: cannot start a thread");
    return thread;
}

static struct chunk *receive(int fd) {
    _Alignas(struct chunk) uint8_t room[sizeof(struct chunk) + CHUNK_BYTES];
    struct chunk *c = (struct chunk *)room;
    ssize_t got = recv(fd, c->bytes, CHUNK_BYTES, 0);
    *c = (struct chunk){.due_ns = now_ns() + one_way_ns, .count = got > 0 ? got : 0};
    return copy_of(c, sizeof *c + (size_t)c->count);
}

static void *forward(void *argument) {
    const struct direction *d = argument;
    struct pollfd input = {.fd = d->from, .events = POLLIN};
    struct chunk *first = NULL, *last = NULL;
    setsockopt(d->to, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    while (first || input.fd >= 0) {
        int64_t wait_ns = first ? (int64_t)(first->due_ns - now_ns()) : 0;
        struct timespec wait = {wait_ns / 1000000000, wait_ns % 1000000000};
        if (first && wait_ns <= 0) {
            struct chunk *due = first;
            first = due->next;
            if (!due->count) shutdown(d->to, SHUT_WR);
            else if (send(d->to, due->bytes, (size_t)due->count, MSG_NOSIGNAL) < 0) shutdown(d->from, SHUT_RDWR);
            free(due);
        } else if (ppoll(&input, 1, first ? &wait : NULL, NULL) > 0) {
            struct chunk *received = receive(d->from);
            *(first ? &last->next : &first) = received;
            last = received;
            if (!received->count) input.fd = -1;
        }
    }
    return NULL;
}

/* Tries for a second: a ZooKeeper follower repeats a refused connection to its new leader, but not one that was accepted and closed. */
static int dial(int port) {
    struct sockaddr_in target = loopback(port);
    for (int i = 0; i < CONNECT_TRIES; i++) {
        int fd = socket(AF_INET, SOCK_STREAM, 0);
        if (!connect(fd, (struct sockaddr *)&target, sizeof target)) return fd;
        close(fd);
        usleep(CONNECT_PAUSE_US);
    }
    return -1;
}

static void *serve(void *argument) {
    struct route *accepted = argument;
    int target = dial(accepted->target_port);
    if (target >= 0) {
        struct direction there = {accepted->fd, target}, back = {target, accepted->fd};
        pthread_t other = start(forward, &back);
        forward(&there);
        pthread_join(other, NULL);
        close(target);
    }
    close(accepted->fd);
    free(accepted);
    return NULL;
}

static void *accept_all(void *argument) {
    const struct route *listener = argument;
    for (;;) {
        struct route accepted = {accept(listener->fd, NULL, NULL), listener->target_port};
        if (accepted.fd < 0) die_errno("relay: accept");
        pthread_detach(start(serve, copy_of(&accepted, sizeof accepted)));
    }
    return NULL;
}

int main(int argc, char **argv) {
    prctl(PR_SET_TIMERSLACK, 1); /* else each timer may be 50 microseconds late */
    for (int i = 1; i < argc; i++) {
        struct route listener = {.fd = socket(AF_INET, SOCK_STREAM, 0)};
        int port;
        if (sscanf(argv[i], "%d:%d", &port, &listener.target_port) != 2) die("usage: relay PORT:TARGET_PORT...");
        struct sockaddr_in address = loopback(port);
        setsockopt(listener.fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
        if (bind(listener.fd, (struct sockaddr *)&address, sizeof address) || listen(listener.fd, SOMAXCONN)) die_errno(argv[i]);
        start(accept_all, copy_of(&listener, sizeof listener));
    }
    double round_trip_ms = 0;
    do {
        one_way_ns = (uint64_t)(round_trip_ms * 1e6 / 2);
        puts("ready");
        fflush(stdout);
    } while (scanf("%lf", &round_trip_ms) == 1);
    return 0;
}
