//go:build system

package workloads

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/procrig"
	"github.com/copycat-replication/copycat/internal/testing/testenv"
)

func TestMain(m *testing.M) {
	code, child := procrig.Child(
		bankWorkload.service(),
		electionWorkload.service(),
		eventlogWorkload.service(),
		groupWorkload.service(),
		kvWorkload.service(),
		linkService(),
		lockSetWorkload.service(),
		lockWorkload.service(),
		queueWorkload.service(),
		tenantWorkload.service(),
		jobsWorkload.service(),
		readBeforeRetryWorkload.service(),
		readDelayWorkload.service(),
		valueWorkload.service(),
		watchWorkload.service(),
	)
	if child {
		os.Exit(code)
	}
	// The tests mostly wait for their faults to end. m.Run then parses the command line.
	if err := flag.Set("test.parallel", "4"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(testenv.Run(m))
}
