package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"runtime"
	"runtime/debug"

	"github.com/copycat-replication/copycat/raftgroup"
)

// version prints what the Go toolchain recorded about this build.
func version(_ context.Context, flags *flag.FlagSet, args []string, _ io.Reader, out io.Writer) error {
	explain(flags, "", "Prints the module version, the feature level and the Go version of this build.")
	if err := parseAtMost(flags, args, 0, "this command takes none"); err != nil {
		return err
	}
	module := "(unknown)"
	if info, ok := debug.ReadBuildInfo(); ok {
		module = cmp.Or(info.Main.Version, module)
	}
	_, err := fmt.Fprintf(out, "copycat %s, feature level %d, %s %s/%s\n", module, raftgroup.FeatureLevel, runtime.Version(), runtime.GOOS, runtime.GOARCH)
	return err
}
