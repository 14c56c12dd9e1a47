"""Which command runs which test: `make test`, `.ci/run` or a part of `make full`."""
