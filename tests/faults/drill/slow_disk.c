/* Preloaded into a member: each fsync is delayed by the milliseconds in the file that DRILL_DISK_DELAY names.
 *
 * The file is read again while a call waits, so a very long delay is a pause that ends when the file is removed.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define POLL_US 10000
#define ORIGINAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

static long delay_ms(void) {
    const char *path = getenv("DRILL_DISK_DELAY");
    FILE *file = path ? fopen(path, "re") : NULL;
    long delay = 0;
    if (file) {
        if (fscanf(file, "%ld", &delay) != 1) delay = 0;
        fclose(file);
    }
    return delay;
}

static long long now_ms(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000LL + now.tv_nsec / 1000000;
}

static void wait_for_disk(void) {
    int error = errno;
    long long began_ms = now_ms();
    while (now_ms() - began_ms < delay_ms()) usleep(POLL_US);
    errno = error;
}

int fsync(int file) {
    wait_for_disk();
    return ORIGINAL(fsync)(file);
}

int fdatasync(int file) {
    wait_for_disk();
    return ORIGINAL(fdatasync)(file);
}

int msync(void *address, size_t length, int flags) {
    if (flags & MS_SYNC) wait_for_disk();
    return ORIGINAL(msync)(address, length, flags);
}

ssize_t pwritev64v2(int file, const struct iovec *pieces, int count, off64_t offset, int flags) {
    if (flags & (RWF_DSYNC | RWF_SYNC)) wait_for_disk();
    return ORIGINAL(pwritev64v2)(file, pieces, count, offset, flags);
}
