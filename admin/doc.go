// Package admin serves a node's metrics and probes, and the status of its whole cluster, over HTTP.
//
//	/             the status page
//	/status.json  the page's data
//	/metrics      this node's metrics in the Prometheus text format
//	/livez        200, or 503 if the node needs a restart
//	/readyz       200, or 503 if clients should use another node
//
// Everything is read-only, and shows no keys or payloads. There is no login: listen on loopback, or wrap
// the handler in your own authentication. See docs/operations/monitoring.md.
package admin
