"""Tests of the image, its entry point, the Helm chart and the systemd unit."""
