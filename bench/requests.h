/* Request frames of both load drivers. A `make_` function needs an empty buffer and leaves the xid 0; a `put_` function appends. */
#ifndef ZNODED_BENCH_REQUESTS_H
#define ZNODED_BENCH_REQUESTS_H

#include "wire.h"

#include <stdbool.h>

enum {
    ANY_VERSION = -1,
    PERSISTENT = 0,
    EPHEMERAL = 1,
    PERMISSION_ALL = 31,
    PASSWORD_BYTES = 16,
    ERROR_NODE_EXISTS = -110,
    KEYS_PER_DIRECTORY = 1000, /* key N is PREFIX/dDDDD/kNNNNNNN */
    MAX_KEYS = 10000000,
    SESSIONS_OPENING = 40, /* below the 50 pending connections that ZooKeeper's listener holds */
};

static inline void begin_request(struct buffer *b, int32_t op) {
    put_int(b, 0);
    put_int(b, 0);
    put_int(b, op);
}

static inline void begin_frame(struct buffer *b, int32_t op, const char *path) {
    begin_request(b, op);
    put_text(b, path);
}

static inline void end_frame(struct buffer *b) { store_int(b->bytes, (int32_t)(b->end - 4)); }

static inline void make_get(struct buffer *b, const char *path, bool watch) {
    begin_frame(b, OP_GET_DATA, path);
    put_boolean(b, watch);
    end_frame(b);
}

static inline void make_set(struct buffer *b, const char *path, const char *value, int32_t version) {
    begin_frame(b, OP_SET_DATA, path);
    put_text(b, value);
    put_int(b, version);
    end_frame(b);
}

/* What follows the path in a create. A private znode gives rights only to the identities of its creator. */
static inline void put_creation(struct buffer *b, const char *value, int32_t flags, bool is_private) {
    put_text(b, value);
    put_int(b, 1); /* ACL entries */
    put_int(b, PERMISSION_ALL);
    put_text(b, is_private ? "auth" : "world");
    put_text(b, is_private ? "" : "anyone");
    put_int(b, flags);
}

static inline void make_create_with_acl(struct buffer *b, const char *path, const char *value, int32_t flags, bool is_private) {
    begin_frame(b, OP_CREATE, path);
    put_creation(b, value, flags, is_private);
    end_frame(b);
}

static inline void make_create(struct buffer *b, const char *path, const char *value, int32_t flags) {
    make_create_with_acl(b, path, value, flags, false);
}

static inline void make_list(struct buffer *b, const char *path) {
    begin_frame(b, OP_GET_CHILDREN2, path);
    put_boolean(b, false);
    end_frame(b);
}

static inline void make_delete(struct buffer *b, const char *path) {
    begin_frame(b, OP_DELETE, path);
    put_int(b, ANY_VERSION);
    end_frame(b);
}

static inline void put_multi_header(struct buffer *b, int32_t op) {
    put_int(b, op);
    put_boolean(b, op == OP_ERROR);
    put_int(b, -1);
}

/* Begins the next operation of a multi or multiRead; the caller puts what follows its path. */
static inline void put_operation(struct buffer *b, int32_t op, const char *path) {
    put_multi_header(b, op);
    put_text(b, path);
}

static inline void end_multi(struct buffer *b) {
    put_multi_header(b, OP_ERROR);
    end_frame(b);
}

/* A request without a record. */
static inline void put_header(struct buffer *b, int32_t xid, int32_t op) {
    put_int(b, 8);
    put_int(b, xid);
    put_int(b, op);
}

/* Session id 0 and a password of zeros ask for a new session. */
static inline void put_connect(struct buffer *b, int64_t last_zxid, int32_t timeout_ms, int64_t session_id, const uint8_t *password) {
    put_int(b, 4 + 8 + 4 + 8 + 4 + PASSWORD_BYTES + 1);
    put_int(b, 0); /* protocol version */
    put_long(b, last_zxid);
    put_int(b, timeout_ms);
    put_long(b, session_id);
    put_bytes(b, password, PASSWORD_BYTES);
    put_boolean(b, false); /* read-only is not good enough */
}

static inline void put_auth(struct buffer *b, const char *scheme, const char *credential) {
    put_int(b, (int32_t)(5 * 4 + strlen(scheme) + strlen(credential)));
    put_int(b, AUTH_XID);
    put_int(b, OP_AUTH);
    put_int(b, 0); /* type, unused */
    put_text(b, scheme);
    put_text(b, credential);
}

/* Asks znoded for reads that a member answers without asking the others. */
static inline void put_serializable_reads(struct buffer *b) { put_auth(b, "reads", "serializable"); }

#endif
