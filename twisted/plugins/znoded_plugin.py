"""Makes `twistd znoded` and `twistd znoded-proxy` known to Twisted; nothing here may import a reactor."""

from twisted.application.service import ServiceMaker

serviceMaker = ServiceMaker("znoded", "znoded.service", "A coordination service for ZooKeeper clients.", "znoded")
proxyMaker = ServiceMaker(
    "znoded-proxy", "znoded.proxy_service", "Serves the clients of a znoded cluster, without a disk.", "znoded-proxy"
)
