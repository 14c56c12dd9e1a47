#!/bin/sh
# The image's entry point. zkServer.sh and zkCli.sh are links to it. The code is in znoded/deploy/container.
case "${0##*/}" in zk*.sh) set -- "${0##*/}" "$@" ;; esac
exec /opt/znoded/bin/python -P -m znoded.deploy.container "$@"
