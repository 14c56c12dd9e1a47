"""The checks that guard the steps of a live migration."""
