"""Workers: proxies that a member or proxy, their parent, runs in processes of their own and hands connections to."""
