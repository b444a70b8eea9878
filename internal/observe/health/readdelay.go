package health

import (
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func (f *Facts) readDelayConditions() (found []Condition) {
	for s, short := range f.Obstacles.ShortDelay {
		c := Condition{
			Kind: condition.ReadDelayTooShort, Severity: condition.Warning, Structure: s,
			Cause: fmt.Errorf("%w: it is %s, and asking the leader takes %s from this node; %s would do",
				fault.ErrReadDelayTooShort, short.Delay, short.RoundTrip.Round(100*time.Microsecond), short.Enough),
			Remedy: fmt.Sprintf("raise it with copycat alter -read-delay %s or WithReadDelay; until then reads stay linearizable and need round trips", short.Enough),
		}
		if short.Enough > api.MaxReadDelay {
			c.Remedy = "no allowed delay covers that round trip: check the link to the leader, and the load on both nodes"
		}
		found = append(found, c)
	}
	return found
}
