"""The metric types that all packages share.

Start at `metric.py`. Components keep their own counters and histograms (`histogram.py`), and yield `Metric` values on
each scrape. The `status` package serves them to Prometheus and `mntr`.
"""
