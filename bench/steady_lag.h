/* Measures whether one process of the open-loop driver keeps up. A driver that misses its own pings looks just like a server that
 * collapses. It can fall behind far below 100 % of a core, if the servers starve it, so its lateness is measured directly. */
#ifndef ZNODED_BENCH_STEADY_LAG_H
#define ZNODED_BENCH_STEADY_LAG_H

#include "steady_session.h"

#include <math.h>

enum { WINDOW_S = 5, SWEEP_MS = TICK_MS * TICKS_PER_SWEEP };

static void note_late(uint64_t since_ns, uint64_t now) {
    if (shared->phase != CLOSING && since_ns && now > since_ns + tally->late_ns) tally->late_ns = now - since_ns;
}

/* Of this process: when each part of its sessions is to be swept next, and when it last began to read all that had arrived. */
static uint64_t sweep_due_ns[TICKS_PER_SWEEP], reading_from_ns;

/* Call after the timers of a part of the sessions were checked: their pings and reconnects were this late at most. */
static void note_sweep(int part, uint64_t now) {
    note_late(sweep_due_ns[part], now);
    sweep_due_ns[part] = now + SWEEP_MS * MS;
}

/* Call after the `count` events that epoll returned at `polled_ns` were handled. epoll takes the ready sockets in turn, so all were
 * read once it returns fewer than it could, or has returned as many as there are. */
static void note_reads(int count, int sockets, uint64_t polled_ns, uint64_t now) {
    static int handled;
    note_late(reading_from_ns, now);
    handled += count;
    if (count < EVENTS || handled >= sockets) handled = 0, reading_from_ns = polled_ns;
}

/* How long this process has been runnable without a core; 0 if the kernel does not say. */
static uint64_t run_queue_wait_ns(void) {
    unsigned long long wait_ns;
    FILE *file = fopen("/proc/self/schedstat", "r");
    if (!file || fscanf(file, "%*u %llu", &wait_ns) != 1) wait_ns = 0;
    if (file) fclose(file);
    return wait_ns;
}

/* Adds the CPU time and the run-queue wait since the last call to the current second of the measured time. */
static void note_usage(uint64_t now) {
    static uint64_t before_ns[USAGES];
    const uint64_t used_ns[USAGES] = {[ON_CPU] = clock_ns(CLOCK_PROCESS_CPUTIME_ID), [IN_RUN_QUEUE] = run_queue_wait_ns()};
    bool is_measured = shared->phase == LOADING && now >= shared->measure_from_ns && now < shared->load_until_ns;
    for (int usage = 0; usage < USAGES; usage++) {
        if (is_measured && used_ns[usage] > before_ns[usage])
            tally->usage_ns[usage][(now - shared->measure_from_ns) / SECOND] += used_ns[usage] - before_ns[usage];
        before_ns[usage] = used_ns[usage];
    }
}

/* The highest share of any window that the processes `first` to `last` together spent in this way. */
static double worst_share(enum usage_kind usage, int first, int last) {
    int seconds = (int)ceil(options.seconds), window = seconds < WINDOW_S ? seconds : WINDOW_S;
    uint64_t worst_ns = 0;
    for (int from = 0; from + window <= seconds; from++) {
        uint64_t sum_ns = 0;
        for (int number = first; number <= last; number++)
            for (int second = from; second < from + window; second++) sum_ns += shared->tallies[number].usage_ns[usage][second];
        if (sum_ns > worst_ns) worst_ns = sum_ns;
    }
    return (double)worst_ns / SECOND / fmin(options.seconds, WINDOW_S);
}

struct lag {
    double cores, cpu_share, wait_share, late_ms; /* the first of all processes together, the others of the worst one */
    char void_reason[100];                        /* empty if the driver kept up */
};

static struct lag driver_lag(int workers) {
    struct lag lag = {.cores = worst_share(ON_CPU, 0, workers)};
    for (int number = 0; number <= workers; number++) {
        lag.cpu_share = fmax(lag.cpu_share, worst_share(ON_CPU, number, number));
        lag.wait_share = fmax(lag.wait_share, worst_share(IN_RUN_QUEUE, number, number));
        lag.late_ms = fmax(lag.late_ms, ms(shared->tallies[number].late_ns));
    }
    if (lag.late_ms > fmax(options.session_timeout_ms / 10, 1000))
        snprintf(lag.void_reason, sizeof lag.void_reason, "the driver was %.1f s late", lag.late_ms / 1000);
    else if (lag.cpu_share >= 0.9)
        snprintf(lag.void_reason, sizeof lag.void_reason, "a process of the driver took %.0f %% of a core", 100 * lag.cpu_share);
    return lag;
}

#endif
