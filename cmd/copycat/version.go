package main

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/copycat-replication/copycat/internal/sys/release"
	"github.com/copycat-replication/copycat/raftgroup"
)

// version prints what the Go toolchain recorded about this build.
func version(_ context.Context, t *task) error {
	explain(t.flags, "", "Prints the module version, the feature level, the Go version and the release number of this build.")
	if err := parseAtMost(t.flags, t.args, 0, "this command takes none"); err != nil {
		return err
	}
	module := "(unknown)"
	if info, ok := debug.ReadBuildInfo(); ok {
		module = cmp.Or(info.Main.Version, module)
	}
	_, err := fmt.Fprintf(t.out, "copycat %s, feature level %d, %s %s/%s, release %s\n", module, raftgroup.FeatureLevel, runtime.Version(), runtime.GOOS, runtime.GOARCH, release.Number)
	return err
}
