"""Which paths and clients cause the load: one sample of the requests, for `znoded top` and the metrics by namespace."""
