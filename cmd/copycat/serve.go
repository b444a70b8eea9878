package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/node/config/nodeconfig"
	"github.com/copycat-replication/copycat/internal/node/config/setting"
)

type serveOptions struct {
	config *copycat.Config
	http   string // empty: no HTTP server
	probes string // likewise
	stay   bool

	startArchive func(copycat.CopyCat) error
}

// serve runs a node without subscriptions.
func serve(ctx context.Context, t *task) (err error) {
	o, err := parseServe(t.flags, t.args)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second signal ends the process at once

	signal.Ignore(syscall.SIGPIPE) // the node outlives the reader of its log
	hangup := make(chan os.Signal, 1)
	signal.Notify(hangup, syscall.SIGHUP)
	defer signal.Stop(hangup)

	// First, so that a taken port does not cost the cluster a join and a failure.
	var web adminHandler
	page, err := listenHTTP("-http", o.http, &web, o.config.Logger)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, page.close()) }()
	probes, err := listenHTTP("-probes", o.probes, onlyProbes(&web), o.config.Logger)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, probes.close()) }()
	cc, err := copycat.NewCopyCatContext(ctx, o.config)
	switch {
	case errors.Is(err, context.Canceled):
		return nil
	case errors.Is(err, copycat.ErrConfig):
		return usageError(t.flags, err.Error())
	case errors.Is(err, copycat.ErrAddressInUse):
		return fmt.Errorf("%w (-port 0 -gossip-port 0 picks free ports)", err)
	case err != nil:
		return err
	}
	defer cc.Shutdown()
	if err := o.startArchive(cc); err != nil {
		return err
	}
	checkRestarts(cc, t.args)
	if err := web.attach(cc); err != nil {
		return err
	}
	defer web.detach()
	if _, err := fmt.Fprintln(t.out, readyLine(cc.Status(), page.url, probes.url)); err != nil {
		return err
	}
	for events := cc.Events(1).C; events != nil || o.stay; {
		select {
		case <-ctx.Done():
			return nil
		case <-hangup:
			o.reload(cc)
		case <-page.ended:
			return nil // close reports why
		case <-probes.ended:
			return nil
		case _, running := <-events:
			if !running { // only copycat leave shuts the node down
				web.detach()
				events = nil
			}
		}
	}
	return nil
}

func parseServe(flags *flag.FlagSet, args []string) (*serveOptions, error) {
	o := &serveOptions{config: copycat.DefaultConfig()}
	o.config.Logger = slog.New(slog.NewTextHandler(flags.Output(), nil))
	setting.DefineConfigFlag(flags, nodeconfig.Prefix)
	own := setting.Register(flags, nodeconfig.Prefix, []setting.Setting{
		{Name: "http", Usage: "`[host:]port` for the status page, metrics and probes; the default host is 127.0.0.1", Parse: func(text string) (err error) {
			o.http, err = httpAddress(text)
			return err
		}},
		{Name: "probes", Usage: "`[host:]port` for /livez and /readyz alone, which show no names or addresses", Parse: func(text string) (err error) {
			o.probes, err = httpAddress(text)
			return err
		}},
		setting.Bool("stay", &o.stay, "after copycat leave, idle until a signal, so that a supervisor does not restart the node"),
	})
	o.startArchive = archive.RegisterFlags(flags, openStore)
	apply := o.config.RegisterFlags(flags)
	explain(flags, "[FLAGS]", "Runs a node that stores replicas and votes, without application code, until SIGTERM, Ctrl-C or copycat leave.\n"+
		"A flag overrides the environment variable shown beside it, and both override -config. Key and certificate files are reloaded when they change.")
	if err := parseAtMost(flags, args, 0, "write -dir DIR, -peers A,B and -bootstrap=false"); err != nil {
		return nil, err
	}
	if err := errors.Join(own.Apply(os.LookupEnv), apply()); err != nil {
		return nil, usageError(flags, err.Error())
	}
	return o, nil
}

func readyLine(s copycat.Status, page, probes string) string {
	line := fmt.Sprintf("ready id=%s cluster=%s gossip=%s copycat=%s", s.NodeID, s.ClusterID, s.GossipAddress, s.CopyCatAddress)
	if s.DialsOut {
		line = fmt.Sprintf("ready id=%s cluster=%s dials-out=true", s.NodeID, s.ClusterID)
	}
	if page != "" {
		line += " http=" + page
	}
	if probes != "" {
		line += " probes=" + probes
	}
	return line
}
