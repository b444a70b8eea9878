// Command httpkv measures HTTP puts and linearizable gets of examples/kvstore beside etcd's HTTP gateway.
//
// Each system runs alone, as three fresh processes on loopback that sync every commit. The order alternates
// between rounds. The same closed-loop client spreads its keep-alive connections over all three servers and
// checks every response. Run it inside the module, which it needs to build kvstore. This also builds etcd:
//
//	go run ./bench/httpkv -etcd "$(go -C bench/peers/etcd tool -n server)"
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

type options struct {
	etcd, dir                           string
	rounds, clients, keys, size, shards int
	duration                            time.Duration
}

func main() {
	var o options
	flag.StringVar(&o.etcd, "etcd", "etcd", "etcd binary, 3.4 or newer")
	flag.StringVar(&o.dir, "dir", "", "where to put the temporary data directories")
	flag.IntVar(&o.rounds, "rounds", 3, "rounds")
	flag.IntVar(&o.clients, "clients", 64, "concurrent requests")
	flag.IntVar(&o.keys, "keys", 3000, "distinct keys")
	flag.IntVar(&o.size, "size", 128, "bytes per value")
	flag.IntVar(&o.shards, "shards", 16, "kvstore's shards")
	flag.DurationVar(&o.duration, "duration", 5*time.Second, "length of each measurement")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, o); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, o options) (err error) {
	if min(o.rounds, o.clients, o.keys, o.shards) < 1 || o.size < 16 || o.duration <= 0 {
		return errors.New("all numbers must be positive, and -size at least 16")
	}
	version, err := exec.CommandContext(ctx, o.etcd, "--version").Output()
	if err != nil {
		return fmt.Errorf("put etcd in PATH or give -etcd: %w", err)
	}
	if o.dir, err = os.MkdirTemp(o.dir, "httpkv-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(o.dir)) }()
	binary := filepath.Join(o.dir, "kvstore")
	if output, err := exec.CommandContext(ctx, "go", "build", "-o", binary, "github.com/copycat-replication/copycat/examples/kvstore").CombinedOutput(); err != nil {
		return fmt.Errorf("build kvstore: %w: %s", err, output)
	}
	fmt.Printf("%s; %d shards, %d clients, %d keys of %d bytes\n", strings.Split(string(version), "\n")[0], o.shards, o.clients, o.keys, o.size)

	systems, results := []system{kvstore(binary, o.shards), etcd(o.etcd)}, map[string][]result{}
	for round := range o.rounds {
		for _, s := range systems {
			put, get, err := measure(ctx, s, o)
			if err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
			fmt.Printf("round %d %-7s  put %s  get %s\n", round+1, s.name, put, get)
			results[s.name+"put"], results[s.name+"get"] = append(results[s.name+"put"], put), append(results[s.name+"get"], get)
		}
		slices.Reverse(systems)
	}
	fmt.Println("\n| Median round | kvstore | etcd | Ratio |\n| --- | --- | --- | ---: |")
	for _, op := range []string{"put", "get"} {
		ours, theirs := median(results["kvstore"+op]), median(results["etcd"+op])
		fmt.Printf("| %s | %s | %s | %.2f |\n", op, ours, theirs, ours.rate/theirs.rate)
	}
	return nil
}
