"""The path of a request, from received bytes to its reply or its proposal."""
