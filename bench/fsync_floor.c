/* Preloaded into a server: no fsync returns in less than BENCH_FSYNC_US microseconds. The real one is part of that time. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define ORIGINAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

static struct timespec earliest_end(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    long long ns = now.tv_nsec + 1000 * atoll(getenv("BENCH_FSYNC_US") ?: "0");
    return (struct timespec){now.tv_sec + ns / 1000000000, ns % 1000000000};
}

static ssize_t return_at(struct timespec end, ssize_t result) {
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == EINTR) {} /* it leaves errno alone */
    return result;
}

int fsync(int file) {
    struct timespec end = earliest_end();
    return (int)return_at(end, ORIGINAL(fsync)(file));
}

int fdatasync(int file) {
    struct timespec end = earliest_end();
    return (int)return_at(end, ORIGINAL(fdatasync)(file));
}

ssize_t pwritev64v2(int file, const struct iovec *pieces, int count, off64_t offset, int flags) {
    struct timespec end = earliest_end();
    ssize_t written = ORIGINAL(pwritev64v2)(file, pieces, count, offset, flags);
    return flags & (RWF_DSYNC | RWF_SYNC) ? return_at(end, written) : written;
}
