"""Samples requests to find the paths and clients that cause the load, for `znoded top` and the namespace metrics.

Start at `observer.py`, which receives the requests and events that `sampler.py` picks. It adds them to the metrics in
`namespaces.py` and, during a measurement, to `recording.py`. `rows.py` sums and downsamples the recorded counts.
"""
