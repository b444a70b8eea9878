package workloads

import (
	"os"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/procrig"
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
	if !child {
		code = m.Run()
	}
	os.Exit(code)
}
