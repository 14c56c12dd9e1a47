/* Preloaded into a server: it connects to a relay's port in place of a peer's, by the pairs "PORT:RELAY_PORT ..." in BENCH_DETOURS.
 *
 * So each pair of servers can have a relay of its own, although all of them are configured with the same addresses. */
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static in_port_t detour(in_port_t port) {
    unsigned short from, to;
    int length;
    for (const char *pairs = getenv("BENCH_DETOURS"); pairs && sscanf(pairs, "%hu:%hu%n", &from, &to, &length) == 2; pairs += length)
        if (htons(from) == port) return htons(to);
    return port;
}

int connect(int fd, const struct sockaddr *address, socklen_t length) {
    union { struct sockaddr_in v4; struct sockaddr_in6 v6; } copy;
    if (length > sizeof copy) return (int)syscall(SYS_connect, fd, address, length);
    memcpy(&copy, address, length);
    if (address->sa_family == AF_INET) copy.v4.sin_port = detour(copy.v4.sin_port);
    if (address->sa_family == AF_INET6) copy.v6.sin6_port = detour(copy.v6.sin6_port);
    return (int)syscall(SYS_connect, fd, &copy, length);
}
