/* One session of the open-loop driver, and what its processes share. steady.c has the schedule and the processes. */
#ifndef ZNODED_BENCH_STEADY_SESSION_H
#define ZNODED_BENCH_STEADY_SESSION_H

#include "command_line.h"
#include "histogram.h"
#include "requests.h"
#include "transport.h"

#include <errno.h>
#include <netinet/tcp.h>
#include <stdatomic.h>
#include <sys/epoll.h>
#include <sys/socket.h>

#define MS UINT64_C(1000000)
#define SECOND (1000 * MS)

enum {
    EVENTS = 512,
    TICK_MS = 10,
    TICKS_PER_SWEEP = 10, /* each tick looks at the timers of this part of the sessions */
    GROUPS = 100,
    MAX_WATCHES = 30,
    MAX_PROCESSES = 200,
    MAX_SECONDS = 3600,
    MAX_HOT_CHANGES = 10 * MAX_SECONDS,
    HOT = 0, /* the number of the watch on the hot key */
    ERROR_BAD_VERSION = -103,
    STAT_VERSION_AT = 32,
    PATH_BYTES = MAX_PREFIX_BYTES + 32,
};

enum phase { OPENING, LOADING, DRAINING, CLOSING };
enum state { WAITING, CONNECTING, CONNECTED, ENDED };
enum kind { READ, WRITE, WATCH, CREATE_WATCHED, CHANGE_WATCHED, CHANGE_HOT, CLOSE };
enum usage_kind { ON_CPU, IN_RUN_QUEUE, USAGES };
enum latency { OF_READS, OF_WRITES, OF_EVENTS, OF_RECONNECTS, LATENCIES };
static const char *const LATENCY_NAMES[LATENCIES] = {"read", "write", "event", "reconnect"};

enum count {
    FAILED,            /* replies with an error */
    UNANSWERED,        /* requests without a reply when the drain ended */
    EXPIRED_SESSIONS,  /* a server refused to resume them */
    LOST_SESSIONS,     /* without a connection at the end */
    MISSED_EVENTS,     /* never came, or came after a reply that shows the change */
    UNEXPECTED_EVENTS, /* for no watch, or no change */
    FAULTS,
    LOST_CONNECTIONS = FAULTS,
    DISCONNECTED_SESSIONS, /* lost a connection once or more */
    INTERRUPTED, /* reads and writes whose connection was lost, or that were due while their session had none */
    COUNTS,
};
static const char *const COUNT_NAMES[COUNTS] = {"failed",        "unanswered",        "expired_sessions", "lost_sessions",
                                                "missed_events", "unexpected_events", "lost_connections", "disconnected_sessions",
                                                "interrupted"};

static struct {
    struct servers servers;
    double sessions, sessions_per_process, watches, reads, writes, hot_interval, rewatch_delay, keys, size, seconds, warm_up, drain;
    double session_timeout_ms, serializable, reconnect;
    const char *prefix, *certificate;
} options = {.sessions = 1000, .sessions_per_process = 15000, .watches = 5, .reads = 1000, .writes = 100, .keys = 1000, .size = 100,
             .seconds = 10, .warm_up = 1, .drain = 60, .session_timeout_ms = 30000, .prefix = "/bench"};

struct request {
    uint64_t due_ns;
    enum kind kind;
    int number; /* of the watch, or of the change of the hot key */
};

struct session {
    int fd, number, attempts;
    transport transport;
    uint8_t servers[MAX_SERVERS]; /* the order in which it tries them */
    enum state state;
    bool is_ready, is_missing_hot;
    uint32_t armed;           /* epoll events asked for */
    uint32_t wanted, watched; /* by number, the watches that it is to have, and those that a server has confirmed */
    int32_t xid, timeout_ms, hot_version;
    int64_t id, last_zxid;
    uint8_t password[PASSWORD_BYTES];
    uint64_t ping_ns, heard_ns, retry_ns, lost_ns, rewatch_ns;
    struct buffer rest, out, requests; /* the start of a frame; what the socket did not take; unanswered `struct request`s */
};

/* Written by one process each. */
struct tally {
    struct histogram latencies[LATENCIES];
    uint64_t counts[COUNTS], worst_write_ns[MAX_SECONDS + 1];
    uint64_t write_gap_ns;                   /* the longest before a write that this process saw acknowledged */
    uint64_t first_lost_ns, last_resumed_ns; /* 0: never */
    uint64_t late_ns, usage_ns[USAGES][MAX_SECONDS + 1]; /* see steady_lag.h */
    atomic_int ready_sessions, first_error;
    atomic_bool is_drained;
};

static struct {
    _Atomic enum phase phase;
    uint64_t load_from_ns, measure_from_ns, load_until_ns, drain_until_ns;
    _Atomic uint64_t written_ns; /* when any session last had a write acknowledged in the measured time */
    atomic_int hot_changes;
    struct { _Atomic uint64_t sent_ns; _Atomic int64_t zxid; } hot[MAX_HOT_CHANGES + 2]; /* by the version that a change makes */
    struct tally tallies[];
} *shared;

static int run_id;
static char *value;

/* Of this process; the parent is number 0. */
static int process, epoll_fd;
static struct tally *tally;

/* ---- Requests ---- */

static int watched_znodes(void) { return options.watches ? 1 + ((int)options.watches - 1) * GROUPS : 0; }

static const char *watched_path(int watch, int group) {
    static char path[PATH_BYTES];
    snprintf(path, sizeof path, "%s/w%07d-%02d-%02d", options.prefix, run_id, watch == HOT ? 0 : group % GROUPS, watch);
    return path;
}

/* The hot key is the first. */
static const char *nth_watched_path(int n) { return watched_path((n + GROUPS - 1) / GROUPS, n); }

static const char *random_key_path(void) {
    static char path[PATH_BYTES];
    int key = (int)(drand48() * options.keys);
    snprintf(path, sizeof path, "%s/d%04d/k%07d", options.prefix, key / KEYS_PER_DIRECTORY, key);
    return path;
}

static size_t unanswered(const struct session *s) { return (s->requests.end - s->requests.start) / sizeof(struct request); }

static struct request take_request(struct session *s) {
    struct request request;
    memcpy(&request, s->requests.bytes + s->requests.start, sizeof request);
    s->requests.start += sizeof request;
    return request;
}

static void queue(struct session *s, enum kind kind, int number, uint64_t due) {
    static struct buffer frame;
    frame.end = 0;
    switch (kind) {
    case READ: make_get(&frame, random_key_path(), false); break;
    case WRITE: make_set(&frame, random_key_path(), value, ANY_VERSION); break;
    case WATCH: make_get(&frame, watched_path(number, s->number), true); break;
    case CREATE_WATCHED: make_create(&frame, nth_watched_path(number), "", EPHEMERAL); break;
    /* With a version, a change that is sent again after a reconnect is made only once. */
    case CHANGE_WATCHED: make_set(&frame, nth_watched_path(number), "", 0); break;
    case CHANGE_HOT: make_set(&frame, watched_path(HOT, 0), "", number - 1); break;
    case CLOSE: put_header(&frame, 0, OP_CLOSE_SESSION); break;
    }
    store_int(frame.bytes + 4, ++s->xid);
    memcpy(extend(&s->out, frame.end), frame.bytes, frame.end);
    memcpy(extend(&s->requests, sizeof(struct request)), &(struct request){due, kind, number}, sizeof(struct request));
}

static void queue_set_watches(struct session *s) {
    size_t at = s->out.end - s->out.start;
    put_header(&s->out, SET_WATCHES_XID, OP_SET_WATCHES);
    put_long(&s->out, s->last_zxid);
    put_int(&s->out, __builtin_popcount(s->watched));
    for (int watch = 0; watch < options.watches; watch++)
        if (s->watched >> watch & 1) put_text(&s->out, watched_path(watch, s->number));
    put_int(&s->out, 0); /* exist watches */
    put_int(&s->out, 0); /* child watches */
    store_int(s->out.bytes + s->out.start + at, (int32_t)(s->out.end - s->out.start - at - 4));
}

/* ---- One session ---- */

static void disconnect(struct session *s, enum state state) {
    transport_free(s->transport);
    close(s->fd);
    s->state = state;
    s->armed = 0;
    s->rest.start = s->rest.end = s->out.start = s->out.end = 0;
}

static void on_lost(struct session *s, uint64_t now) {
    if (shared->phase == CLOSING) {
        disconnect(s, ENDED);
        return;
    }
    if (s->state == CONNECTED) {
        tally->counts[LOST_CONNECTIONS]++;
        tally->counts[DISCONNECTED_SESSIONS] += !s->lost_ns;
        if (!tally->first_lost_ns) tally->first_lost_ns = now;
        s->lost_ns = now;
    }
    if (!options.reconnect && !s->is_ready) die("steady: a server refused or closed a new connection");
    disconnect(s, options.reconnect ? WAITING : ENDED);
    tally->counts[LOST_SESSIONS] += !options.reconnect;
    s->retry_ns = now + (uint64_t)(drand48() * SECOND);
    s->attempts++;
    while (process && unanswered(s)) tally->counts[INTERRUPTED] += take_request(s).kind <= WRITE; /* the parent repeats its own */
}

static void flush(struct session *s, uint64_t now) {
    struct buffer *out = &s->out;
    if (out->start < out->end) {
        ssize_t sent = transport_send(s->transport, out->bytes + out->start, out->end - out->start);
        if (sent < 0 && errno != EAGAIN) {
            on_lost(s, now);
            return;
        }
        if (sent > 0) out->start += (size_t)sent;
        if (s->is_ready) s->ping_ns = now + (uint64_t)s->timeout_ms * MS / 3;
    }
    bool awaits_room = out->start < out->end && !transport_awaits_input(s->transport);
    struct epoll_event event = {.events = awaits_room ? EPOLLIN | EPOLLOUT : EPOLLIN, .data.ptr = s};
    if (s->armed != event.events) epoll_ctl(epoll_fd, s->armed ? EPOLL_CTL_MOD : EPOLL_CTL_ADD, s->fd, &event);
    s->armed = event.events;
}

static void start_connecting(struct session *s, uint64_t now) {
    const struct sockaddr_in *server = &options.servers.addresses[s->servers[s->attempts % options.servers.count]];
    s->fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    if (s->fd < 0) die_errno("steady: socket");
    setsockopt(s->fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    if (ntohl(server->sin_addr.s_addr) >> 24 == IN_LOOPBACKNET) { /* one source address has some 28,000 ports */
        struct sockaddr_in source = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK + (uint32_t)process)};
        setsockopt(s->fd, IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, &(int){1}, sizeof(int));
        if (bind(s->fd, (struct sockaddr *)&source, sizeof source)) die_errno("steady: bind");
    }
    s->transport = transport_open(s->fd);
    s->state = CONNECTING;
    s->heard_ns = now;
    if (connect(s->fd, (const struct sockaddr *)server, sizeof *server) && errno != EINPROGRESS) {
        on_lost(s, now);
        return;
    }
    put_connect(&s->out, s->last_zxid, s->timeout_ms, s->id, s->password);
    flush(s, now);
}

static void note_ready(struct session *s, uint64_t now) {
    if (s->is_ready || s->watched != s->wanted) return;
    s->is_ready = true;
    s->ping_ns = now + (uint64_t)(drand48() * s->timeout_ms / 3) * MS; /* sessions that open together do not ping together */
    tally->ready_sessions++;
}

static void on_session(struct session *s, const uint8_t *payload, size_t payload_bytes, uint64_t now) {
    if (payload_bytes < CONNECT_REPLY_BYTES - 1) die("steady: a connect reply that is too short");
    if (load_int(payload + 4) <= 0) {
        if (!s->is_ready) die("steady: a server refused a new session");
        tally->counts[EXPIRED_SESSIONS]++;
        disconnect(s, ENDED);
        return;
    }
    if (s->id) histogram_add(&tally->latencies[OF_RECONNECTS], now - s->lost_ns), tally->last_resumed_ns = now;
    s->state = CONNECTED;
    s->timeout_ms = load_int(payload + 4);
    s->id = load_long(payload + 8);
    s->ping_ns = now + (uint64_t)s->timeout_ms * MS / 3;
    memcpy(s->password, payload + 20, PASSWORD_BYTES);
    if (options.serializable) put_serializable_reads(&s->out);
    s->rewatch_ns = 0;
    if (s->watched) queue_set_watches(s);
    for (size_t left = unanswered(s); left; left--) {
        struct request again = take_request(s);
        queue(s, again.kind, again.number, again.due_ns);
    }
    for (int watch = 0; watch < options.watches; watch++)
        if ((s->wanted & ~s->watched) >> watch & 1) queue(s, WATCH, watch, now);
    note_ready(s, now);
}

static void on_event(struct session *s, const uint8_t *payload, size_t payload_bytes, uint64_t now) {
    const uint8_t *digits = payload + payload_bytes - 2; /* the path comes last, and ends with the number of the watch */
    unsigned watch = (digits[0] - '0') * 10u + (digits[1] - '0');
    if (shared->phase == CLOSING) return;
    if (watch >= options.watches || !(s->watched >> watch & 1)) {
        tally->counts[UNEXPECTED_EVENTS]++;
        return;
    }
    s->watched &= ~(1u << watch);
    if (watch != HOT) {
        tally->counts[UNEXPECTED_EVENTS] += now < shared->load_until_ns;
        s->wanted &= ~(1u << watch);
        return;
    }
    uint64_t sent_ns = shared->hot[s->hot_version + 1].sent_ns;
    if (!sent_ns) tally->counts[UNEXPECTED_EVENTS]++;
    else if (sent_ns >= shared->measure_from_ns) histogram_add(&tally->latencies[OF_EVENTS], now - sent_ns);
    if (options.rewatch_delay) s->rewatch_ns = now + (uint64_t)((1 + drand48()) * options.rewatch_delay * SECOND);
    else queue(s, WATCH, HOT, now);
}

/* A reply of this zxid must not come before the event of a change that it includes. */
static void check_order(struct session *s, int64_t zxid) {
    int64_t changed_zxid = shared->hot[s->hot_version + 1].zxid;
    if (!(s->watched >> HOT & 1) || s->is_missing_hot || !changed_zxid || zxid < changed_zxid) return;
    s->is_missing_hot = true;
    tally->counts[MISSED_EVENTS]++;
}

/* Ends a time in which no session of any process had a write acknowledged. Only its part within the measured time counts. */
static void end_write_gap(uint64_t now) {
    if (now < shared->measure_from_ns) return;
    if (now > shared->load_until_ns) now = shared->load_until_ns;
    uint64_t since_ns = atomic_exchange(&shared->written_ns, now);
    if (now > since_ns + tally->write_gap_ns) tally->write_gap_ns = now - since_ns;
}

static void record(const struct request *request, uint64_t now) {
    if (request->due_ns < shared->measure_from_ns) return;
    uint64_t took_ns = now - request->due_ns, *worst_ns = &tally->worst_write_ns[(request->due_ns - shared->measure_from_ns) / SECOND];
    histogram_add(&tally->latencies[request->kind == READ ? OF_READS : OF_WRITES], took_ns);
    if (request->kind == WRITE && took_ns > *worst_ns) *worst_ns = took_ns;
}

static void count_error(int32_t error) {
    if (error && !tally->counts[FAILED]++) tally->first_error = error;
}

static void on_watch_set(struct session *s, int watch, const uint8_t *payload, size_t payload_bytes, uint64_t now) {
    if (payload_bytes < REPLY_HEADER_BYTES + STAT_BYTES) die("steady: a watched znode cannot be read");
    s->watched |= 1u << watch;
    if (watch == HOT) {
        int32_t version = load_int(payload + payload_bytes - STAT_BYTES + STAT_VERSION_AT);
        if (version < s->hot_version || version > shared->hot_changes) die("steady: the hot key has an impossible version");
        s->hot_version = version;
        s->is_missing_hot = false;
    }
    note_ready(s, now);
}

static void on_reply(struct session *s, const uint8_t *payload, size_t payload_bytes, uint64_t now) {
    int64_t zxid = load_long(payload + 4);
    int32_t error = load_int(payload + 12);
    if (!unanswered(s) || load_int(payload) != s->xid - (int32_t)unanswered(s) + 1) die("steady: a reply came out of order");
    struct request request = take_request(s);
    if (request.kind == CLOSE) {
        disconnect(s, ENDED);
        return;
    }
    check_order(s, zxid);
    if (zxid > s->last_zxid) s->last_zxid = zxid;
    if (request.kind == WATCH) {
        on_watch_set(s, request.number, payload, payload_bytes, now);
    } else if (request.kind <= WRITE) {
        count_error(error);
        if (!error) record(&request, now);
        if (!error && request.kind == WRITE) end_write_gap(now);
    } else {
        bool was_made_before = s->lost_ns && (error == ERROR_BAD_VERSION || error == ERROR_NODE_EXISTS);
        if (error && !was_made_before) die("steady: a watched znode cannot be written: run `load fill` first");
        if (request.kind == CHANGE_HOT && !error) shared->hot[request.number].zxid = zxid;
    }
}

static void on_frame(struct session *s, const uint8_t *payload, size_t payload_bytes, uint64_t now) {
    if (s->state == CONNECTING) {
        on_session(s, payload, payload_bytes, now);
        return;
    }
    if (payload_bytes < REPLY_HEADER_BYTES) die("steady: a reply without a header");
    int32_t xid = load_int(payload);
    if (xid == NOTIFICATION_XID) on_event(s, payload, payload_bytes, now);
    else if (xid < 0) count_error(load_int(payload + 12)); /* ping, auth, setWatches */
    else on_reply(s, payload, payload_bytes, now);
}

static bool has_connection(const struct session *s) { return s->state == CONNECTING || s->state == CONNECTED; }

static void on_readable(struct session *s) {
    static uint8_t scratch[SCRATCH_BYTES];
    size_t have = s->rest.end - s->rest.start, at = 0;
    if (have) memcpy(scratch, s->rest.bytes + s->rest.start, have);
    errno = 0;
    ssize_t got = transport_recv(s->transport, scratch + have, sizeof scratch - have);
    uint64_t now = now_ns();
    if (got <= 0) {
        if (!got || errno != EAGAIN) on_lost(s, now);
        else flush(s, now); /* a TLS handshake may have ended */
        return;
    }
    s->rest.start = s->rest.end = 0;
    s->heard_ns = now;
    for (have += (size_t)got; have - at >= 4;) {
        size_t payload_bytes = (uint32_t)load_int(scratch + at);
        if (payload_bytes > sizeof scratch - 4) die("steady: a frame that is too long");
        if (have - at - 4 < payload_bytes) break;
        on_frame(s, scratch + at + 4, payload_bytes, now);
        if (!has_connection(s)) return;
        at += 4 + payload_bytes;
    }
    if (have > at) memcpy(extend(&s->rest, have - at), scratch + at, have - at);
    flush(s, now);
}

static void check_timers(struct session *s, uint64_t now) {
    uint64_t timeout_ns = (uint64_t)s->timeout_ms * MS;
    if (s->state == WAITING && now >= s->retry_ns) {
        start_connecting(s, now);
    } else if (s->state == CONNECTING && now > s->heard_ns + timeout_ns / (uint64_t)options.servers.count) {
        on_lost(s, now);
    } else if (s->state == CONNECTED && now > s->heard_ns + timeout_ns * 2 / 3) {
        on_lost(s, now);
    } else if (s->state == CONNECTED && s->rewatch_ns && now >= s->rewatch_ns) {
        s->rewatch_ns = 0;
        queue(s, WATCH, HOT, now);
        flush(s, now);
    } else if (s->state == CONNECTED && now >= s->ping_ns) {
        put_header(&s->out, PING_XID, OP_PING);
        s->ping_ns = now + timeout_ns / 3;
        flush(s, now);
    }
}

#endif
