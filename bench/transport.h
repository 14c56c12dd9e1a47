/* A client's nonblocking socket: plain, or with -DTLS through OpenSSL. Both behave as send(2) and recv(2) do. */
#ifndef ZNODED_BENCH_TRANSPORT_H
#define ZNODED_BENCH_TRANSPORT_H

#include "wire.h"

#include <errno.h>
#include <stdbool.h>
#include <sys/socket.h>

#ifndef TLS

typedef int transport;

static inline void transport_init(const char *certificate) {
    if (certificate) die("a certificate needs a driver that is compiled with -DTLS");
}

static inline transport transport_open(int fd) { return fd; }
static inline void transport_free(transport t) { (void)t; }
static inline ssize_t transport_send(transport t, const uint8_t *bytes, size_t count) { return send(t, bytes, count, MSG_NOSIGNAL); }
static inline ssize_t transport_recv(transport t, uint8_t *bytes, size_t room) { return recv(t, bytes, room, 0); }
static inline bool transport_awaits_input(transport t) { return (void)t, false; }

#else

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <signal.h>

typedef SSL *transport;

static SSL_CTX *tls_context;

/* One version and one cipher suite, so that all servers do the same work. The server's certificate is not checked.
   `certificate` is a PEM file with the client's key and certificate, or NULL. */
static inline void transport_init(const char *certificate) {
    signal(SIGPIPE, SIG_IGN);
    tls_context = SSL_CTX_new(TLS_client_method());
    SSL_CTX_set_min_proto_version(tls_context, TLS1_3_VERSION);
    SSL_CTX_set_ciphersuites(tls_context, "TLS_AES_128_GCM_SHA256");
    SSL_CTX_set_mode(tls_context, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    SSL_CTX_set_read_ahead(tls_context, 1); /* one system call for a record, not two */
    if (certificate && (SSL_CTX_use_certificate_chain_file(tls_context, certificate) != 1 ||
                        SSL_CTX_use_PrivateKey_file(tls_context, certificate, SSL_FILETYPE_PEM) != 1))
        die("--certificate has to be a PEM file with a key and its certificate");
}

/* The first send begins the handshake. */
static inline transport transport_open(int fd) {
    SSL *t = SSL_new(tls_context);
    SSL_set_fd(t, fd);
    SSL_set_connect_state(t);
    return t;
}

/* Leaves the socket open. */
static inline void transport_free(transport t) { SSL_free(t); }

static inline ssize_t tls_failed(transport t, int result) {
    int error = SSL_get_error(t, result);
    if (error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE) errno = EAGAIN;
    else if (error != SSL_ERROR_SYSCALL) errno = EPROTO;
    ERR_clear_error();
    return -1;
}

static inline ssize_t transport_send(transport t, const uint8_t *bytes, size_t count) {
    int sent = SSL_write(t, bytes, (int)count);
    return sent > 0 ? sent : tls_failed(t, sent);
}

/* Takes all that OpenSSL has read ahead, of which epoll knows nothing. */
static inline ssize_t transport_recv(transport t, uint8_t *bytes, size_t room) {
    int got, total = 0;
    do {
        got = SSL_read(t, bytes + total, (int)room - total);
        if (got > 0) total += got;
    } while (got > 0 && SSL_has_pending(t));
    return total ? total : tls_failed(t, got);
}

/* Whether a send has stopped for the server's part of the handshake, and not for room in the socket. */
static inline bool transport_awaits_input(transport t) { return SSL_want_read(t); }

#endif
#endif
