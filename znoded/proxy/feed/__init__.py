"""The feed: what a member, or a proxy, gives to the proxies that follow it, and what it takes from them."""
