/* steady: open-loop load. Requests leave on a schedule, whether or not earlier ones were answered, and latency counts from the
 * scheduled moment. So a stall of the server counts for every request that was due during it.
 *
 *   steady HOST:PORT[,HOST:PORT...] [--option value ...]
 *
 * 1. --sessions are opened, spread over the addresses. Each sets --watches one-shot watches: one on the hot key, the others on znodes
 *    that it shares with a hundredth of the sessions. A JSON line is printed when all are set.
 * 2. For --warm-up and then --seconds, random sessions send --reads and --writes a second (Poisson arrivals) for random ones of the
 *    --keys znodes that `load fill` has made. The hot key changes every --hot-interval seconds; each watcher reads and watches it again,
 *    at once or after one to two times --rewatch-delay seconds.
 * 3. The other watched znodes change once. Replies and events have --drain seconds to arrive. The result is a second JSON line.
 *
 * Sessions ping, and give up a connection that is silent for two thirds of their timeout. With --reconnect 1 they then resume at
 * another address after up to a second, with setWatches, as ZooKeeper's Java client does.
 *
 * `write_gap_ms` is the longest part of the measured time in which no session had a write acknowledged. `all_resumed_ms` runs from the
 * first lost connection to the last resumed session.
 *
 * Compiled with -DTLS, it speaks TLS on every connection, and shows the --certificate if there is one.
 *
 * A worker process holds up to --sessions-per-process sessions, and reaches loopback servers from a loopback address of its own. The
 * parent has one more session, which owns and changes the watched znodes. Exit status 1: one of the FAULTS was counted.
 * Exit status 3: the run is void, whatever was counted, because the driver fell behind (steady_lag.h). */
#define _GNU_SOURCE
#include "steady_lag.h"
#include "steady_session.h"

#include <math.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/timerfd.h>
#include <sys/wait.h>

enum { EXIT_VOID = 3 };

static int workers;

/* Of this process. */
static int timer_fd, session_count, started_count;
static struct session *sessions;
static uint64_t due_ns = UINT64_MAX, tick_ns, timer_ns;

/* ---- One process ---- */

static void schedule_next(uint64_t after_ns) {
    double rate = (options.reads + options.writes) * session_count / options.sessions;
    due_ns = rate ? after_ns + (uint64_t)(-log(1 - drand48()) / rate * SECOND) : UINT64_MAX;
    if (due_ns >= shared->load_until_ns) due_ns = UINT64_MAX;
}

static void send_due(uint64_t now) {
    for (; due_ns <= now; schedule_next(due_ns)) {
        struct session *s = &sessions[(int)(drand48() * session_count)];
        if (s->state != CONNECTED) {
            tally->counts[INTERRUPTED]++;
            continue;
        }
        queue(s, drand48() * (options.reads + options.writes) < options.reads ? READ : WRITE, 0, due_ns);
        flush(s, now);
    }
}

/* Waits for sockets, the next request or the next tick, and does what is due. True after a tick. */
static bool turn(void) {
    static int ticks;
    struct epoll_event events[EVENTS];
    uint64_t wake_ns = due_ns < tick_ns ? due_ns : tick_ns;
    if (wake_ns != timer_ns) { /* setting it also takes back that it has fired */
        struct itimerspec at = {.it_value = {(time_t)(wake_ns / SECOND), (long)(wake_ns % SECOND)}};
        timerfd_settime(timer_fd, TFD_TIMER_ABSTIME, &at, NULL);
        timer_ns = wake_ns;
    }
    int count = epoll_wait(epoll_fd, events, EVENTS, -1);
    uint64_t polled_ns = now_ns();
    for (int i = 0; i < count; i++) {
        struct session *s = events[i].data.ptr;
        if (s && has_connection(s) && events[i].events & EPOLLOUT) flush(s, now_ns());
        if (s && has_connection(s) && events[i].events & ~EPOLLOUT) on_readable(s);
    }
    uint64_t now = now_ns();
    note_reads(count, started_count, polled_ns, now);
    send_due(now);
    if (now < tick_ns) return false;
    tick_ns = now + TICK_MS * MS;
    int part = ticks++ % TICKS_PER_SWEEP;
    for (int i = part; i < started_count; i += TICKS_PER_SWEEP) check_timers(&sessions[i], now);
    note_sweep(part, now_ns());
    if (!part) note_usage(now);
    return true;
}

static void tick(void) {
    while (!turn()) {}
}

/* The first servers are spread evenly. Each session has its own order of the others, so those of a dead server spread too. */
static void shuffle_servers(struct session *s) {
    for (int i = 0; i < options.servers.count; i++) {
        int other = i ? 1 + (int)(drand48() * i) : 0;
        s->servers[i] = s->servers[other];
        s->servers[other] = (uint8_t)((s->number + i) % options.servers.count);
    }
}

static void open_sessions(int first_number, int count) {
    int window = 1 + (SESSIONS_OPENING * options.servers.count - 1) / workers, ready_before = 0;
    srand48((long)now_ns() + process);
    tally = &shared->tallies[process];
    session_count = count;
    sessions = calloc((size_t)count, sizeof *sessions);
    epoll_fd = epoll_create1(0);
    timer_fd = timerfd_create(CLOCK_MONOTONIC, 0);
    if (!sessions || epoll_ctl(epoll_fd, EPOLL_CTL_ADD, timer_fd, &(struct epoll_event){.events = EPOLLIN})) die_errno("steady");
    uint64_t progress_ns = tick_ns = now_ns();
    while (tally->ready_sessions < count) {
        for (; started_count < count && started_count - tally->ready_sessions < window; started_count++) {
            struct session *s = &sessions[started_count];
            s->number = first_number + started_count;
            shuffle_servers(s);
            s->timeout_ms = (int32_t)options.session_timeout_ms;
            s->wanted = process ? (1u << (int)options.watches) - 1 : 0;
            start_connecting(s, now_ns());
        }
        turn();
        if (tally->ready_sessions > ready_before) ready_before = tally->ready_sessions, progress_ns = now_ns();
        if (now_ns() > progress_ns + 60 * SECOND) die("steady: no session was opened for a minute");
    }
}

/* How many events a session still waits for, once all watched znodes have changed. */
static int events_due(const struct session *s) {
    bool hot_is_due = options.watches && s->hot_version < shared->hot_changes && !s->is_missing_hot;
    return __builtin_popcount(s->wanted & ~(1u << HOT)) + hot_is_due;
}

static bool is_drained(void) {
    for (const struct session *s = sessions; s < sessions + session_count; s++)
        if (s->state != ENDED && (s->state != CONNECTED || unanswered(s) || events_due(s))) return false;
    return true;
}

static void count_leftovers(void) {
    for (const struct session *s = sessions; s < sessions + session_count; s++) {
        if (s->state == CONNECTED) {
            tally->counts[UNANSWERED] += unanswered(s);
            tally->counts[MISSED_EVENTS] += (uint64_t)events_due(s);
        } else if (s->state != ENDED) {
            tally->counts[LOST_SESSIONS]++;
        }
    }
}

static void close_sessions(void) {
    for (struct session *s = sessions; s < sessions + session_count; s++) {
        if (s->state == CONNECTED) {
            queue(s, CLOSE, 0, 0);
            flush(s, now_ns());
        } else if (s->state == CONNECTING) {
            disconnect(s, ENDED);
        } else {
            s->state = ENDED;
        }
    }
    uint64_t until_ns = now_ns() + (uint64_t)(options.drain * SECOND);
    for (const struct session *s = sessions; s < sessions + session_count; s++)
        while (s->state != ENDED && now_ns() < until_ns) turn();
}

_Noreturn static void run_worker(void) {
    int first = (int)(options.sessions * (process - 1) / workers), end = (int)(options.sessions * process / workers);
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (has_connection(sessions)) close(sessions->fd); /* the parent's */
    close(epoll_fd);
    close(timer_fd);
    started_count = 0;
    open_sessions(first, end - first);
    while (shared->phase == OPENING) turn();
    schedule_next(shared->load_from_ns);
    while (shared->phase == LOADING || due_ns != UINT64_MAX) turn();
    while (!is_drained() && now_ns() < shared->drain_until_ns) tick();
    count_leftovers();
    tally->is_drained = true;
    while (shared->phase != CLOSING) turn();
    close_sessions();
    exit(0);
}

/* ---- The parent ---- */

static void parent_tick(void) {
    tick();
    if (waitpid(-1, NULL, WNOHANG) > 0) die("steady: a worker process has ended");
    if (sessions->state == ENDED) die("steady: the session that changes the watched znodes is lost");
}

/* Makes changes `first` to before `end`, and waits until they are answered. */
static void change(enum kind kind, int first, int end) {
    uint64_t until_ns = now_ns() + 2 * (uint64_t)sessions->timeout_ms * MS;
    for (int number = first; number < end || unanswered(sessions); parent_tick()) {
        if (now_ns() > until_ns) die("steady: a change of the watched znodes is not answered");
        if (sessions->state != CONNECTED) continue;
        while (number < end) queue(sessions, kind, number++, 0);
        flush(sessions, now_ns());
    }
}

static void start_workers(void) {
    uint64_t began_ns = now_ns();
    for (int number = 1; number <= workers; number++) {
        pid_t child = fork();
        if (child < 0) die_errno("steady: fork");
        if (child) continue;
        process = number;
        run_worker();
    }
    for (int ready = 0; ready < options.sessions;) {
        parent_tick();
        ready = 0;
        for (int number = 1; number <= workers; number++) ready += shared->tallies[number].ready_sessions;
    }
    printf("{\"sessions\": %d, \"open_s\": %.2f}\n", (int)options.sessions, (double)(now_ns() - began_ns) / SECOND);
    fflush(stdout);
}

static void run_load(void) {
    shared->load_from_ns = now_ns() + 2 * TICK_MS * MS; /* when every worker has noticed */
    shared->measure_from_ns = shared->load_from_ns + (uint64_t)(options.warm_up * SECOND);
    shared->load_until_ns = shared->measure_from_ns + (uint64_t)(options.seconds * SECOND);
    shared->written_ns = shared->measure_from_ns;
    shared->phase = LOADING;
    uint64_t hot_ns = options.hot_interval ? shared->measure_from_ns : UINT64_MAX;
    for (uint64_t now; (now = now_ns()) < shared->load_until_ns; parent_tick()) {
        if (now < hot_ns) continue;
        int version = ++shared->hot_changes;
        shared->hot[version].sent_ns = now;
        hot_ns = now + (uint64_t)(options.hot_interval * SECOND);
        change(CHANGE_HOT, version, version + 1);
    }
}

static void drain(void) {
    for (uint64_t until_ns = now_ns() + SECOND / 4; now_ns() < until_ns;) parent_tick(); /* the last requests meet no flood of events */
    change(CHANGE_WATCHED, 1, watched_znodes());
    shared->drain_until_ns = now_ns() + (uint64_t)(options.drain * SECOND);
    shared->phase = DRAINING;
    for (int number = 1; number <= workers; number++)
        while (!shared->tallies[number].is_drained) parent_tick();
    shared->phase = CLOSING;
    for (int ended = 0; ended < workers; tick()) ended += waitpid(-1, NULL, WNOHANG) > 0;
    close_sessions();
}

/* Prints the line of the result. Returns the exit status. */
static int report(void) {
    static struct tally all;
    int seconds = (int)ceil(options.seconds), status = 0;
    all.write_gap_ns = shared->load_until_ns - shared->written_ns; /* the gap that no write has ended */
    all.first_lost_ns = UINT64_MAX;
    for (const struct tally *one = shared->tallies + 1; one <= shared->tallies + workers; one++) {
        for (int i = 0; i < LATENCIES; i++) histogram_merge(&all.latencies[i], &one->latencies[i]);
        for (int i = 0; i < COUNTS; i++) all.counts[i] += one->counts[i];
        for (int i = 0; i < seconds; i++)
            if (one->worst_write_ns[i] > all.worst_write_ns[i]) all.worst_write_ns[i] = one->worst_write_ns[i];
        if (one->write_gap_ns > all.write_gap_ns) all.write_gap_ns = one->write_gap_ns;
        if (one->first_lost_ns && one->first_lost_ns < all.first_lost_ns) all.first_lost_ns = one->first_lost_ns;
        if (one->last_resumed_ns > all.last_resumed_ns) all.last_resumed_ns = one->last_resumed_ns;
        if (!all.first_error) all.first_error = one->first_error;
    }
    printf("{\"sessions\": %d, \"processes\": %d, \"hot_changes\": %d", (int)options.sessions, workers, shared->hot_changes);
    for (int i = 0; i < LATENCIES; i++) {
        char prefix[16];
        snprintf(prefix, sizeof prefix, "%s_", LATENCY_NAMES[i]);
        printf(", \"%ss\": %llu", LATENCY_NAMES[i], (unsigned long long)all.latencies[i].total);
        print_quantiles(prefix, &all.latencies[i]);
    }
    for (int i = 0; i < COUNTS; i++) {
        printf(", \"%s\": %llu", COUNT_NAMES[i], (unsigned long long)all.counts[i]);
        if (i < FAULTS && all.counts[i]) status = 1, fprintf(stderr, "steady: %s: %llu\n", COUNT_NAMES[i], (unsigned long long)all.counts[i]);
    }
    printf(", \"write_gap_ms\": %.1f, \"all_resumed_ms\": %.1f", ms(all.write_gap_ns),
           all.last_resumed_ns ? ms(all.last_resumed_ns - all.first_lost_ns) : 0);
    struct lag lag = driver_lag(workers);
    printf(", \"driver_cores\": %.3f, \"driver_cpu_share\": %.3f, \"driver_wait_share\": %.3f, \"driver_late_ms\": %.1f, \"void\": \"%s\"",
           lag.cores, lag.cpu_share, lag.wait_share, lag.late_ms, lag.void_reason);
    printf(", \"write_max_ms_by_second\": [");
    for (int i = 0; i < seconds; i++) printf("%s%.1f", i ? ", " : "", ms(all.worst_write_ns[i]));
    printf("]}\n");
    if (all.first_error) fprintf(stderr, "steady: the first request that failed had error %d\n", all.first_error);
    return status;
}

/* Runs at every exit of the parent, since a driver that fell behind may also give up without a result. */
static void exit_if_void(void) {
    if (process) return;
    struct lag lag = driver_lag(workers);
    if (!*lag.void_reason) return;
    fprintf(stderr, "steady: void: %s\n", lag.void_reason);
    fflush(stdout);
    _exit(EXIT_VOID);
}

_Noreturn static void usage(const char *why) {
    fprintf(stderr,
            "steady: %s\nusage: steady HOST:PORT[,HOST:PORT...] [--sessions 1000] [--watches 5] [--reads 1000] [--writes 100] [--hot-interval 0]\n"
            "    [--keys 1000] [--size 100] [--seconds 10] [--warm-up 1] [--drain 60] [--reconnect 0] [--session-timeout-ms 30000]\n"
            "    [--sessions-per-process 15000] [--serializable 0] [--rewatch-delay 0] [--prefix /bench] [--certificate FILE]\n",
            why);
    exit(2);
}

static void parse_options(int argc, char **argv) {
    const struct number numbers[] = {
        {"--sessions", &options.sessions, 1, 1e7},         {"--sessions-per-process", &options.sessions_per_process, 1, 25000},
        {"--watches", &options.watches, 0, MAX_WATCHES},   {"--hot-interval", &options.hot_interval, 0, MAX_SECONDS},
        {"--reads", &options.reads, 0, 1e7},               {"--writes", &options.writes, 0, 1e7},
        {"--keys", &options.keys, 1, MAX_KEYS},            {"--size", &options.size, 0, SCRATCH_BYTES / 2},
        {"--seconds", &options.seconds, 0.1, MAX_SECONDS}, {"--warm-up", &options.warm_up, 0, MAX_SECONDS},
        {"--drain", &options.drain, 0.1, MAX_SECONDS},     {"--session-timeout-ms", &options.session_timeout_ms, 1, INT32_MAX},
        {"--serializable", &options.serializable, 0, 1},   {"--reconnect", &options.reconnect, 0, 1},
        {"--rewatch-delay", &options.rewatch_delay, 0, MAX_SECONDS},
    };
    if (argc < 2 || argc % 2) usage("an address and pairs of option and value");
    parse_addresses(argv[1], &options.servers);
    parse_pairs(argc - 2, argv + 2, numbers, sizeof numbers / sizeof *numbers, &options.prefix, &options.certificate);
    options.sessions = floor(options.sessions), options.watches = floor(options.watches);
    if (options.hot_interval && (!options.watches || options.hot_interval < 0.1)) usage("--hot-interval takes a watch, and 0.1 at least");
    workers = (int)ceil(options.sessions / options.sessions_per_process);
    if (workers > MAX_PROCESSES) usage("more than 200 processes");
}

int main(int argc, char **argv) {
    parse_options(argc, argv);
    make_room_for_files((int)ceil(options.sessions / workers));
    transport_init(options.certificate);
    run_id = getpid();
    value = calloc(1, (size_t)options.size + 1);
    size_t shared_bytes = sizeof *shared + (size_t)(workers + 1) * sizeof(struct tally);
    shared = mmap(NULL, shared_bytes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (!value || shared == MAP_FAILED) die_errno("steady: no memory");
    memset(value, 'x', (size_t)options.size);
    atexit(exit_if_void);
    open_sessions(0, 1);
    change(CREATE_WATCHED, 0, watched_znodes());
    start_workers();
    run_load();
    drain();
    return report();
}
