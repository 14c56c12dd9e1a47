"""Tests of the image, its entry point and the systemd unit."""
