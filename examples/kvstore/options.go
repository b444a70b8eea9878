package main

import (
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/dustin/go-humanize"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/examples/kvstore/internal/api"
	"github.com/copycat-replication/copycat/examples/kvstore/internal/cli"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/sharded"
)

const defaultShards = 16

// options are the settings of serve.
type options struct {
	node                   copycat.Config
	limits                 api.Limits
	shards                 int
	http, cert, key, token string
	stopOnEOF              bool
}

func parseOptions(flags *flag.FlagSet, args []string) (*options, error) {
	o := &options{token: cli.EnvToken(), limits: api.Limits{KeyChars: 128, ValueBytes: 16 << 10}}
	o.node = copycat.Config{ // free ports, so that several servers can share a machine
		CopyCatDataDir: "kvstore-data",
		Logger:         slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
	count := func(n *int, name string, most int, usage string) {
		flags.Func(name, usage, func(text string) (err error) {
			*n, err = cli.Number("it", text, 1, most)
			return err
		})
	}
	flags.Init("serve", flag.ExitOnError)
	count(&o.shards, "shards", sharded.MaxShards, "`number` of shards of a new store (default 16)")
	count(&o.limits.KeyChars, "max-key-chars", structures.MaxKeyBytes/utf8.UTFMax, "longest key in `characters` (default 128)")
	flags.Func("max-value-bytes", "`size` of the largest value, such as 64KiB (default 16384)", func(text string) (err error) {
		o.limits.ValueBytes, err = parseValueLimit(text)
		return err
	})
	flags.DurationVar(&o.limits.Timeout, "timeout", 5*time.Second, "`time` after which a request gets 503")
	flags.StringVar(&o.http, "http", "127.0.0.1:8080", "HTTP `address`; without a host it is on loopback")
	flags.StringVar(&o.cert, "http-cert", "", "PEM `file` with a certificate, to serve HTTPS")
	flags.StringVar(&o.key, "http-key", "", "PEM `file` with the key of -http-cert")
	flags.BoolVar(&o.stopOnEOF, "stop-on-eof", false, "stop when standard input closes")
	flags.Func("token-file", "`file` with the bearer token to require (default: $KVSTORE_TOKEN)", func(path string) error {
		text, err := os.ReadFile(path)
		if o.token = cli.Trim(string(text)); err == nil && o.token == "" {
			return errors.New("the file is empty")
		}
		return err
	})
	_, tokenSet := os.LookupEnv("KVSTORE_TOKEN")
	switch err := o.node.ParseFlags(flags, args); {
	case err != nil:
		return nil, err
	case flags.NArg() > 0:
		return nil, fmt.Errorf("serve takes only flags, not %q; %w", flags.Arg(0), cli.ErrUsage)
	case o.limits.Timeout <= 0:
		return nil, fmt.Errorf("-timeout must be positive; %w", cli.ErrUsage)
	case tokenSet && o.token == "":
		return nil, errors.New("KVSTORE_TOKEN is empty; unset it to serve without a token")
	case strings.ContainsFunc(o.token, unicode.IsControl):
		return nil, errors.New("the token must be one line of UTF-8 text")
	}
	// Other servers wait for the store, or their default could overtake the first server's -shards.
	if _, first := leadsPeers(o.node); o.shards == 0 && (first || o.node.Bootstrap || len(o.node.PeersToContact) == 0) {
		o.shards = defaultShards
	}
	return o, nil
}

// parseValueLimit reads a number of bytes with an optional unit.
func parseValueLimit(text string) (int, error) {
	// humanize would read 1.000 as one byte, and 1,5KB as 15KB.
	hasUnit := strings.ContainsFunc(text, unicode.IsLetter)
	if size, err := humanize.ParseBytes(text); err == nil && hasUnit && !strings.Contains(text, ",") {
		text = strconv.FormatUint(size, 10)
	}
	return cli.Number("it", text, 1, structures.MaxValueBytes)
}

func (o *options) listen() (listener net.Listener, url string, err error) {
	address := o.http
	if port := strings.TrimPrefix(address, ":"); strings.Trim(port, "0123456789") == "" {
		address = "127.0.0.1:" + port
	}
	if listener, err = net.Listen("tcp", address); err != nil {
		return nil, "", fmt.Errorf("-http: %w", err)
	}
	if o.cert == "" && o.key == "" {
		return listener, "http://" + listener.Addr().String(), nil
	}
	cert, err := tls.LoadX509KeyPair(o.cert, o.key)
	if err != nil {
		return nil, "", errors.Join(fmt.Errorf("-http-cert and -http-key: %w", err), listener.Close())
	}
	return tls.NewListener(listener, &tls.Config{Certificates: []tls.Certificate{cert}}), "https://" + listener.Addr().String(), nil
}
