"""The types of the admin routes' JSON responses, which the handlers build and the commands read.

Start at `endpoint.py`. Each other module has the endpoints of one subject, and a `TypedDict` for each response.
A command may talk to a server of the last release, so a key that this lacks is `NotRequired`.
"""
