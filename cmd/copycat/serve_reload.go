package main

import (
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/node/config/nodeconfig"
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

// checkRestarts has copycat wait read the configuration again, unless a part of it came from a pipe.
func checkRestarts(cc copycat.CopyCat, args []string) {
	first := make(chan error, 1)
	go func() { first <- checkServe(args) }() // opening a named pipe may never return
	select {
	case err := <-first:
		if n, foreign := node.Of(cc); err == nil && foreign == nil {
			n.CheckRestartWith(func() error { return checkServe(args) })
		}
	case <-time.After(time.Second):
	}
}

// checkServe returns why serve would refuse its arguments and the files that they name, as these are now.
func checkServe(args []string) error {
	var said strings.Builder
	o, err := parseServe(newFlags(command{name: "serve"}, &said), args)
	if err != nil {
		first, _, _ := strings.Cut(said.String(), "\n")
		return fmt.Errorf("%w: %s", copycat.ErrConfig, first)
	}
	config := (*nodeconfig.Config)(o.config).WithDefaults()
	if err := config.Validate(); err != nil || len(config.ClusterKey) > 0 || config.Insecure {
		return err
	}
	own, err := net.ResolveIPAddr("ip", config.Hostname)
	if err != nil {
		return fmt.Errorf("%w: %w", copycat.ErrConfig, err)
	}
	return config.CheckExposure(own.IP.String())
}
