package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/compare"
	"github.com/copycat-replication/copycat/bench/internal/driver"
	"github.com/copycat-replication/copycat/bench/internal/fleet"
	"github.com/copycat-replication/copycat/bench/internal/scenario"
	"github.com/copycat-replication/copycat/bench/internal/standby"
)

func main() {
	if len(os.Args) < 2 || strings.HasPrefix(os.Args[1], "-") {
		os.Exit(driver.CommandWith(copycat.SubscribeToDataStructureWith).Main())
	}
	run, known := map[string]func(ctx context.Context, args []string, stdout, stderr io.Writer) int{
		"compare": compare.Run, "report": compare.Report, "cluster": scenario.RunCluster, "failover": scenario.RunFailover, "wan": scenario.RunWAN, "standby": standby.Run, "all": compare.All, "check": compare.Check,
		"takeover": scenario.RunTakeover, "fleet": fleet.Run,
	}[os.Args[1]]
	if !known {
		fmt.Fprintf(os.Stderr, "no such command: %q; there are compare, report, cluster, failover, takeover, wan, standby, fleet, all and check, and bench itself, which takes flags alone: bench -h\n", os.Args[1])
		os.Exit(2)
	}
	os.Exit(cli.Main(run, os.Args[2:]))
}
