// Command kvstore is a sharded key-value store with an HTTP interface, built on structures/sharded.
// This file is the server. README.md is the manual.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os/signal"
	"syscall"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/examples/kvstore/internal/api"
	"github.com/copycat-replication/copycat/examples/kvstore/internal/cli"
	"github.com/copycat-replication/copycat/examples/kvstore/internal/local"
	"github.com/copycat-replication/copycat/structures/sharded"
)

func main() { cli.Main(serve) }

func serve(ctx context.Context, flags *flag.FlagSet, args []string) error {
	o, err := parseOptions(flags, args)
	if err != nil {
		return err
	}
	signal.Ignore(syscall.SIGPIPE) // the server outlives the reader of its log
	if o.stopOnEOF {
		ctx = local.UntilEOF(ctx)
	}
	if err = runServer(ctx, o); errors.Is(err, api.ErrLeft) {
		fmt.Println(local.Left)
	} else if ctx.Err() == nil {
		return err
	}
	return nil
}

// runServer joins the cluster, opens the store and answers HTTP requests until ctx ends or the server leaves.
func runServer(ctx context.Context, o *options) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	listener, url, err := o.listen()
	if err != nil {
		return err
	}
	loopback := listener.Addr().(*net.TCPAddr).IP.IsLoopback()
	if !loopback && o.token == "" {
		o.node.Logger.Warn("anyone who reaches this address can read and write: set KVSTORE_TOKEN", "http", url)
	}

	var front api.Front // answers probes while the node joins
	web := &http.Server{
		Handler:           api.Protect(&front, o.token, loopback),
		ReadHeaderTimeout: 10 * time.Second,
		ReadTimeout:       30 * time.Second,
		WriteTimeout:      30*time.Second + o.limits.Timeout,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    64 << 10,
	}
	go func() { stop(web.Serve(listener)) }()

	cc, err := join(ctx, o.node)
	if err != nil {
		return errors.Join(err, web.Close())
	}
	defer cc.Shutdown()
	server := api.NewServer(ctx, cc, o.limits)
	front.Attach(server)
	fmt.Printf(local.Listening, url, cc.Status().GossipAddress)

	// A promotion or a recovery ends the store's handle. The keeper then opens another one.
	stores, err := copycat.KeepOpen(ctx, cc, func(ctx context.Context, cc copycat.CopyCat) (*sharded.Store[[]byte], error) {
		return sharded.Open[[]byte](ctx, cc, "kvstore", sharded.WithShards(o.shards))
	})
	if err != nil {
		return errors.Join(err, web.Close())
	}
	err = server.Run(stores)
	grace, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	return errors.Join(err, web.Shutdown(grace), stores.Close(grace))
}
