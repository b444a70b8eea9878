// Package copycatprom exports a node's metrics through the Prometheus Go client. They are the same
// as those of WriteMetrics. deploy/prometheus/alerts.yml has alert rules for them.
//
// No other CopyCat package imports this one, so programs without it do not link the client.
package copycatprom
