package election_test

import (
	"context"
	"fmt"
	"os"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/election"
)

type plan struct {
	Term uint64 // of the latest leader
	Jobs []string
}

type change struct {
	Term uint64
	Job  string // empty: the change only begins the term
}

var plans = copycat.TypedMachine[plan, change, bool]{
	Apply: func(p *plan, c change, _ copycat.Commit) (accepted bool) {
		if c.Term < p.Term {
			return false // from a former leader
		}
		p.Term = c.Term
		if c.Job != "" {
			p.Jobs = append(p.Jobs, c.Job)
		}
		return true
	},
}

// A leader without a lease fences its writes with its term.
func ExampleWithFastFailover() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "election-example")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir, Hostname: "127.0.0.1"})
	check(err)
	defer cc.Shutdown()

	jobs, err := plans.Subscribe(ctx, cc, copycat.NamedID("jobs"))
	check(err)
	planner, err := election.Open[string](ctx, cc, "planner", election.WithFastFailover())
	check(err)
	check(planner.Run(ctx, "berlin:8080", func(ctx context.Context, l *election.Leadership[string]) error {
		if accepted, err := jobs.Propose(ctx, change{Term: l.Term()}); !accepted { // before the first read
			return err
		}
		accepted, err := jobs.Propose(ctx, change{Term: l.Term(), Job: "backup"})
		fmt.Println("accepted:", accepted)
		return err
	}))

	accepted, err := jobs.Propose(ctx, change{Term: 0, Job: "late"})
	check(err)
	fmt.Println("accepted from an earlier term:", accepted)
	// Output:
	// accepted: true
	// accepted from an earlier term: false
}
