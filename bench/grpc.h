/* As much of HTTP/2 (RFC 9113), gRPC and etcd's KV service as the load driver needs: Put or Range, one call at a time on a connection.
 *
 * Like etcd's own client, it sends the headers in full once, and then refers to the server's HPACK table. It decodes none of the
 * server's headers: a unary call that fails has only a status, so a call has succeeded if a message came before the end of its stream.
 * It need not track the server's flow control window, which a single request of one frame cannot exhaust. */
#ifndef ZNODED_BENCH_GRPC_H
#define ZNODED_BENCH_GRPC_H

#include "wire.h"

#include <stdbool.h>

enum { H2_DATA = 0, H2_HEADERS = 1, H2_RST_STREAM = 3, H2_SETTINGS = 4, H2_PING = 6, H2_GOAWAY = 7, H2_WINDOW_UPDATE = 8 };
enum { H2_END_STREAM = 1, H2_ACK = 1, H2_END_HEADERS = 4 };
enum {
    H2_HEADER_BYTES = 9,
    H2_WINDOW_UPDATE_BYTES = 1 << 14, /* a quarter of the initial window */
    GRPC_PREFIX_BYTES = 5,            /* before a message: boolean compressed, int length */
    GRPC_MAX_VALUE_BYTES = 16000,     /* with the key, this fits into one frame */
};

enum grpc_outcome { GRPC_PENDING, GRPC_SUCCEEDED, GRPC_FAILED };

/* One connection. All its calls have the same method. */
struct grpc {
    int32_t calls, unacknowledged_bytes;
    bool is_put, has_result;
};

static inline void put_raw(struct buffer *b, const void *bytes, size_t count) { memcpy(extend(b, count), bytes, count); }

static inline void put_varint(struct buffer *b, size_t number) {
    for (; number >= 0x80; number >>= 7) *extend(b, 1) = (uint8_t)(number | 0x80);
    *extend(b, 1) = (uint8_t)number;
}

/* A tag, a length and the text: a protobuf field, or the end of an HPACK header if the text has less than 127 bytes. */
static inline void put_tagged(struct buffer *b, uint8_t tag, const char *text) {
    *extend(b, 1) = tag;
    put_varint(b, strlen(text));
    put_raw(b, text, strlen(text));
}

/* Returns the frame's offset, for h2_end_frame. */
static inline size_t h2_begin_frame(struct buffer *b, uint8_t type, uint8_t flags, int32_t stream) {
    put_int(b, type);
    *extend(b, 1) = flags;
    put_int(b, stream);
    return b->end - H2_HEADER_BYTES;
}

static inline void h2_end_frame(struct buffer *b, size_t at) {
    store_int(b->bytes + at, (int32_t)(b->end - at - H2_HEADER_BYTES) << 8 | b->bytes[at + 3]);
}

/* The length of the frame with this header, the header included. */
static inline size_t h2_frame_bytes(const uint8_t *frame) { return H2_HEADER_BYTES + ((uint32_t)load_int(frame) >> 8); }

static inline void grpc_open(struct grpc *g, struct buffer *out, bool is_put) {
    static const char preface[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    g->is_put = is_put;
    put_raw(out, preface, sizeof preface - 1);
    h2_begin_frame(out, H2_SETTINGS, 0, 0);
}

static inline void grpc_put_headers(const struct grpc *g, struct buffer *out) {
    enum { INDEXED = 0x80, TO_INDEX = 0x40, AUTHORITY = 1, POST = 3, PATH = 4, HTTP = 6, CONTENT_TYPE = 31, NEWEST = 62 };
    *extend(out, 1) = INDEXED | POST;
    *extend(out, 1) = INDEXED | HTTP;
    if (g->calls) {
        for (int age = 3; age >= 0; age--) *extend(out, 1) = (uint8_t)(INDEXED | (NEWEST + age));
        return;
    }
    put_tagged(out, TO_INDEX | PATH, g->is_put ? "/etcdserverpb.KV/Put" : "/etcdserverpb.KV/Range");
    put_tagged(out, TO_INDEX | AUTHORITY, "localhost");
    put_tagged(out, TO_INDEX | CONTENT_TYPE, "application/grpc");
    put_tagged(out, TO_INDEX, "te");
    put_varint(out, strlen("trailers"));
    put_raw(out, "trailers", strlen("trailers"));
}

/* Appends a Put of the value, or a Range of this one key. */
static inline void grpc_call(struct grpc *g, struct buffer *out, const char *key, const char *value, bool is_serializable) {
    enum { KEY = 1 << 3 | 2, PUT_VALUE = 2 << 3 | 2, RANGE_SERIALIZABLE = 7 << 3 }; /* field number and wire type */
    int32_t stream = 2 * g->calls + 1;
    size_t at = h2_begin_frame(out, H2_HEADERS, H2_END_HEADERS, stream);
    grpc_put_headers(g, out);
    h2_end_frame(out, at);
    at = h2_begin_frame(out, H2_DATA, H2_END_STREAM, stream);
    put_boolean(out, false);
    put_int(out, 0);
    size_t message_at = out->end;
    put_tagged(out, KEY, key);
    if (g->is_put) put_tagged(out, PUT_VALUE, value);
    else if (is_serializable) put_raw(out, (uint8_t[]){RANGE_SERIALIZABLE, true}, 2);
    store_int(out->bytes + message_at - 4, (int32_t)(out->end - message_at));
    h2_end_frame(out, at);
    g->calls++;
    g->has_result = false;
}

/* A response begins with its header field, of less than 128 bytes. That of a Range has nothing else if the key does not exist. */
static inline void grpc_on_data(struct grpc *g, struct buffer *out, const uint8_t *data, size_t count) {
    const size_t header_at = GRPC_PREFIX_BYTES + 2;
    if (count > header_at) g->has_result = g->is_put || count > header_at + data[header_at - 1];
    g->unacknowledged_bytes += (int32_t)count;
    if (g->unacknowledged_bytes < H2_WINDOW_UPDATE_BYTES) return;
    size_t at = h2_begin_frame(out, H2_WINDOW_UPDATE, 0, 0);
    put_int(out, g->unacknowledged_bytes);
    h2_end_frame(out, at);
    g->unacknowledged_bytes = 0;
}

/* Handles a whole frame, and appends what HTTP/2 requires in answer. Returns whether it ends the call, and how. */
static inline enum grpc_outcome grpc_on_frame(struct grpc *g, struct buffer *out, const uint8_t *frame) {
    const uint8_t type = frame[3], flags = frame[4], *payload = frame + H2_HEADER_BYTES;
    size_t payload_bytes = h2_frame_bytes(frame) - H2_HEADER_BYTES;
    if (type == H2_GOAWAY) die("load: the server ends an HTTP/2 connection");
    if (type == H2_DATA) grpc_on_data(g, out, payload, payload_bytes);
    if ((type == H2_SETTINGS || type == H2_PING) && !(flags & H2_ACK)) {
        size_t at = h2_begin_frame(out, type, H2_ACK, 0);
        if (type == H2_PING) put_raw(out, payload, payload_bytes);
        h2_end_frame(out, at);
    }
    if (load_int(frame + 5) != 2 * g->calls - 1) return GRPC_PENDING; /* of the connection, or of a call that has ended */
    if (type == H2_RST_STREAM) return GRPC_FAILED;
    if (type != H2_HEADERS || !(flags & H2_END_STREAM)) return GRPC_PENDING;
    return g->has_result ? GRPC_SUCCEEDED : GRPC_FAILED;
}

#endif
