package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/copycat-replication/copycat"
)

// demoLimit is for the whole demonstration, which takes a few seconds, and more on a busy machine.
const demoLimit = 2 * time.Minute

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	err := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	switch {
	case errors.Is(err, flag.ErrHelp):
	case err != nil:
		fmt.Fprintln(os.Stderr, "distmap:", err)
		os.Exit(1)
	}
}

// run is the program: the demonstration, or with -node one node.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	o, err := parse(args, stderr)
	if err != nil {
		return err
	}
	level := slog.LevelWarn
	if o.node == "" {
		level = slog.LevelError // the demonstration stops nodes on purpose
	}
	log := cmp.Or(o.config.Logger, slog.New(slog.NewTextHandler(stderr, &slog.HandlerOptions{Level: level})))
	if o.node == "" {
		ctx, cancel := context.WithTimeout(ctx, demoLimit)
		defer cancel()
		return runDemo(ctx, stdout, log)
	}
	signal.Ignore(syscall.SIGPIPE) // the node outlives the reader of its log
	o.config.Logger = log.With("name", o.node)
	return runNode(ctx, o, stdout, log)
}

// plainName matches the values of -node that are safe as Config.NodeName, which is more restricted.
var plainName = regexp.MustCompile(`^[[:print:]]{1,64}$`)

func parse(args []string, stderr io.Writer) (options, error) {
	c := copycat.DefaultConfig()
	o := options{config: c}
	c.CopyCatDataDir, c.CopyCatPort, c.GossipPort = "", 0, 0 // several nodes can share a machine
	f := flag.NewFlagSet("distmap", flag.ContinueOnError)
	f.SetOutput(stderr)
	f.StringVar(&o.node, "node", "", "`name` of this node, whose -dir defaults to ./distmap-<name>; without it, three nodes run in this process as a demonstration")
	f.StringVar(&o.http, "http", "127.0.0.1:0", "`address` of the HTTP interface")
	f.DurationVar(&o.timeout, "timeout", 5*time.Second, "how long a PUT or DELETE waits for its commit, and a consistent GET for a majority")
	if err := c.ParseFlags(f, args); err != nil {
		return o, err
	}
	if f.NArg() > 0 {
		return o, fmt.Errorf("unexpected argument %q", f.Arg(0))
	}
	if o.node == "" {
		var err error
		f.Visit(func(f *flag.Flag) {
			if !strings.HasPrefix(f.Name, "log") {
				err = fmt.Errorf("-%s needs -node", f.Name)
			}
		})
		return o, err
	}
	c.PeersToContact = strings.FieldsFunc(strings.Join(c.PeersToContact, " "), func(r rune) bool { return r == ' ' || r == ',' }) // "," is no peer
	if c.NodeName == "" && plainName.MatchString(o.node) {
		c.NodeName = o.node
	}
	if c.CopyCatDataDir == "" {
		c.CopyCatDataDir = "./distmap-" + o.node
	}
	return o, nil
}
