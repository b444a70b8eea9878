package main

import (
	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node"
)

// reloadTLS reads the certificate, its key and the CA again. On an error the node keeps what it has.
func (o *serveOptions) reloadTLS(cc copycat.CopyCat) {
	log := o.config.Logger
	if o.config.TLS == nil {
		log.Info("SIGHUP: this node has no certificates to reload")
		return
	}
	n, err := node.Of(cc)
	if err == nil {
		err = o.apply()
	}
	if err != nil {
		log.Error("SIGHUP: certificates not reloaded; the previous ones stay in use", "error", err)
		return
	}
	log.Info("SIGHUP: certificates reloaded", "expiry", n.ReplaceTLS(o.config.TLS))
}
