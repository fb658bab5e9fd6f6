// Package admin is a relay's HTTP side: health checks, Prometheus metrics, and a web
// page with its JSON API. It imports no database driver.
//
//	http.ListenAndServe("127.0.0.1:9464", admin.Handler(r, admin.Config{}))
//
//	/healthz    200 while the relay's loops turn; depends on nothing else, so
//	            that an outage of a database or broker does not restart relays
//	/readyz     200 once any database was reached, and from then on: an unready
//	            relay would block the rollout of its own fix. Its text names the
//	            brokers that have not answered yet
//	/progressz  503 when something is due and nothing was settled for StallAfter:
//	            for alerts, not for restarts
//	/metrics    Prometheus
//	/           the page: what is late, stuck or dead, and what to do about it
//	/api/…      what the page reads and does; docs/reference/output.md lists the routes
//
// The health checks say no more than yes or no and a reason without names of
// events, and the page's own files are the same for everybody.
// Everything else needs a token, where there is one; without one it is
// served only to requests that were addressed to this machine itself, since a
// page from elsewhere can make a browser send requests to a loopback address.
//
// It is no listener: who serves the handler decides on the address, and config of
// the postrider command refuses others than loopback without a token.
//
// # No state between requests
//
// Behind a load balancer, each request can reach another relay. So there are no sessions,
// and a confirmation carries a hash of the previewed events, which are then searched
// again. Operations continue in [Server.Run], so that they survive a closed tab and stop
// with the relay. The page has its own connection pool, so that a search cannot delay a
// lease renewal.
package admin
