"""The four-letter words, ZooKeeper's admin commands, and the export of metrics to Prometheus."""
