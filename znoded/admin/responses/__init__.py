"""The types of the admin routes' JSON responses, which the handlers build and the commands read.

Start at `endpoint.py`. Each other module has the endpoints of one subject, and a `TypedDict` for each response.
A command may talk to an older server, so a key that an earlier release lacks is `NotRequired`.
"""
