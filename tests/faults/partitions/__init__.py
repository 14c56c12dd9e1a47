"""Packet-level network faults on real servers, each in a network namespace of its own."""
