package main

import (
	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node"
)

// reload reads the key and certificate files at once, which the node also does every second, and logs the result.
func (o *serveOptions) reload(cc copycat.CopyCat) {
	n, err := node.Of(cc)
	if err == nil {
		err = n.ReloadCredentials()
	}
	if err != nil {
		o.config.Logger.Error("SIGHUP: not reloaded; the previous keys or certificates stay in use", "error", err)
		return
	}
	o.config.Logger.Info("SIGHUP: the key and certificate files are in use")
}
