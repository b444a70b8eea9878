package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/cmd/copycat/internal/statustext"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
)

// status shows what a running node does.
func status(ctx context.Context, t *task) error {
	t.flags.BoolVar(&t.json, "json", false, "print JSON")
	check := t.flags.Bool("check", false, "exit with 4 unless the whole cluster is healthy")
	verbose := t.flags.Bool("verbose", false, "show every condition, replica and ID")
	if err := t.parseDir("[FLAGS] DIR|URL", "Shows the cluster's health and its causes, the nodes, and each structure that has a replica on DIR's node.\n"+
		"Only the node that leads a structure knows how far the other replicas are behind (lag).\n"+
		"With the URL of a status page (http:// or https://), shows the whole cluster. Append ?q=NAME to find a structure."); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second) // a node answers in milliseconds, unless it is stopped
	defer cancel()
	showPage := func(address string) error {
		c, err := fetchCluster(ctx, address)
		if err != nil {
			return printableError{err} // it may quote the server
		}
		describe := func(out *display.Printer, c clusterstatus.Cluster) { statustext.PrintCluster(out, c, *verbose) }
		if err := display.Show(t.out, t.json, c, describe); err != nil || !*check {
			return err
		}
		return verdict(c)
	}
	if isURL(t.dir) {
		return showPage(t.dir)
	}
	s, err := nodestatus.Ask(ctx, t.dir)
	if _, plain := errors.AsType[tls.RecordHeaderError](err); plain || errors.Is(err, errAnonymous) { // host:port of a status page
		pageErr := showPage("http://" + t.dir)
		if _, noHTTP := errors.AsType[*url.Error](pageErr); noHTTP {
			return fmt.Errorf("%w (nor is it a status page: %.120v)", err, pageErr)
		}
		return pageErr
	}
	if err != nil {
		return err
	}
	c, surveyErr := nodestatus.GetCluster.Call(ctx, t.dir, struct{}{})
	if err := statustext.ShowNode(t.out, t.json, *verbose, s, c, surveyErr); err != nil || !*check {
		return err
	}
	if surveyErr != nil {
		return fmt.Errorf("-check: %w", surveyErr)
	}
	return verdict(c)
}

// verdict returns an error with the first cause and exitUnhealthy, or nil.
func verdict(c clusterstatus.Cluster) error {
	if c.Health == clusterstatus.Healthy {
		return nil
	}
	return exitError{errors.New("the cluster is not healthy: " + statustext.FirstCause(c)), exitUnhealthy}
}
