package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
)

// profileGrace is how long a node may take to encode and send a profile.
const profileGrace = time.Minute

// profile saves a profile of a running node's process.
func profile(ctx context.Context, t *task) error {
	duration := t.flags.Duration("duration", 10*time.Second, "how long a cpu profile samples, at most an hour")
	force := t.flags.Bool("force", false, "replace FILE if it exists")
	operands, err := t.parseFixed("[FLAGS] DIR KIND FILE", "Writes a profile of the whole process that runs on DIR, for go tool pprof. KIND is cpu, heap or goroutine.\n"+
		"If FILE is -, the profile goes to standard output. Run it on the node's machine.", "DIR", "KIND", "FILE")
	if err != nil {
		return err
	}
	req, file := nodestatus.ProfileRequest{Kind: nodestatus.ProfileKind(operands[0])}, operands[1]
	if req.Kind == nodestatus.ProfileCPU {
		req.Duration = *duration
	}
	if err := req.Check(); err != nil {
		return usageError(t.flags, err.Error())
	}
	t.timeout = 2*req.Duration + profileGrace // the node gets only a part of a request's time
	download := func(w io.Writer) error {
		data, err := request(ctx, t, nodestatus.Profile, req)
		if err == nil {
			_, err = w.Write(data)
		}
		return err
	}
	if file == "-" {
		if isTerminal(t.out) {
			return errors.New("standard output is a terminal: redirect it, or name a file")
		}
		return download(t.out)
	}
	if err := writeAtomically(file, *force, download); err != nil {
		return err
	}
	_, err = fmt.Fprintf(t.out, "wrote the %s profile to %q; open it with go tool pprof\n", req.Kind, file)
	return err
}
