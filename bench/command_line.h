/* What both load drivers do with their command lines. Each defines `usage`. */
#ifndef ZNODED_BENCH_COMMAND_LINE_H
#define ZNODED_BENCH_COMMAND_LINE_H

#include "wire.h"

#include <fcntl.h>
#include <sys/resource.h>
#include <unistd.h>

enum {
    MAX_SERVERS = 16,
    MAX_PREFIX_BYTES = 200,
    SPARE_FILES = 200, /* beside the connections */
};

struct servers {
    struct sockaddr_in addresses[MAX_SERVERS];
    int count;
};

/* An option whose value is a number. */
struct number {
    const char *name;
    double *value, least, most;
};

_Noreturn static void usage(const char *why);

static inline void parse_addresses(const char *text, struct servers *servers) {
    char host[64];
    int port, length;
    for (int i = 0;; i++) {
        if (i == MAX_SERVERS) usage("too many addresses");
        if (sscanf(text, "%63[0-9.]:%d%n", host, &port, &length) != 2) usage("an address has to be IPV4:PORT");
        servers->addresses[i] = (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons((uint16_t)port)};
        if (inet_pton(AF_INET, host, &servers->addresses[i].sin_addr) != 1) usage("an address has to be IPV4:PORT");
        servers->count = i + 1;
        text += length;
        if (!*text) return;
        if (*text++ != ',') usage("a comma belongs between two addresses");
    }
}

/* Pairs of option and value: one of `numbers`, --prefix, or --certificate unless `certificate` is NULL. */
static inline void parse_pairs(int count, char **words, const struct number *numbers, size_t number_count, const char **prefix,
                               const char **certificate) {
    for (int i = 0; i < count; i += 2) {
        if (certificate && !strcmp(words[i], "--certificate")) {
            *certificate = words[i + 1];
            continue;
        }
        if (!strcmp(words[i], "--prefix")) {
            *prefix = words[i + 1];
            if (**prefix != '/' || strlen(*prefix) > MAX_PREFIX_BYTES) usage("--prefix has to be a path of at most 200 bytes");
            continue;
        }
        size_t k = 0;
        while (k < number_count && strcmp(words[i], numbers[k].name)) k++;
        if (k == number_count) usage("an unknown option");
        char *end;
        double value = *numbers[k].value = strtod(words[i + 1], &end);
        if (*end || end == words[i + 1]) usage("a value that is not a number");
        if (!(value >= numbers[k].least && value <= numbers[k].most)) usage("a value out of range");
    }
}

/* Room for all connections, and made now: the kernel lets the threads of a process wait for some 10 ms each time its table
   of descriptors grows, which would be taken for the server's time. */
static inline void make_room_for_files(int connections) {
    struct rlimit files;
    getrlimit(RLIMIT_NOFILE, &files);
    files.rlim_cur = files.rlim_max;
    setrlimit(RLIMIT_NOFILE, &files);
    int last = fcntl(STDOUT_FILENO, F_DUPFD, connections + SPARE_FILES);
    if (last < 0) usage("more connections than the limit of open files (ulimit -Hn) allows");
    close(last);
}

#endif
