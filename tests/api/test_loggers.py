"""The namespaces of the API's loggers, by which operators filter their logs."""

from znoded.api import waiting
from znoded.api.transport import dispatch, multiplexer
from znoded.api.watches import feed


def test_a_namespace_does_not_depend_on_the_folder_of_its_module():
    namespaces = [module.log.namespace for module in (dispatch, feed, multiplexer, waiting)]
    assert namespaces == ["znoded.api.dispatch", "znoded.api.feed", "znoded.api.multiplexer", "znoded.api.waiting"]
