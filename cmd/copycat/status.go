package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"time"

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
		describe := func(out *printer, c clusterstatus.Cluster) { printCluster(out, c, *verbose) }
		if err := show(t.out, t.json, c, describe); err != nil || !*check {
			return err
		}
		return verdict(c)
	}
	if isURL(t.dir) {
		return showPage(t.dir)
	}
	s, err := nodestatus.Ask(ctx, t.dir)
	if _, plain := errors.AsType[tls.RecordHeaderError](err); plain || errors.Is(err, errNoTLS) { // host:port of a status page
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
	view := viewFromNode(s, c, surveyErr)
	err = show(t.out, t.json, withClusterKeys(withSurvey(s, view), c, surveyErr), func(out *printer, all statusWithKeys) {
		printNode(out, all, view, *verbose)
	})
	if err != nil || !*check {
		return err
	}
	if surveyErr != nil {
		return fmt.Errorf("-check: %w", surveyErr)
	}
	return verdict(c)
}

// verdict returns an error with the first cause and exitUnhealthy, or nil.
func verdict(c clusterstatus.Cluster) error {
	why := findings(c) + "; the status page has the details"
	switch {
	case c.Health == clusterstatus.Healthy:
		return nil
	case c.Cause != nil:
		why = c.Cause.Text + " " + c.Cause.Remedy
	case len(c.Conditions) > 0:
		first := c.Conditions[0]
		why = fmt.Sprintf("%s on node %s: %s (%s)", first.Kind, clusterstatus.UniqueNames(c.Nodes).Of(first.Node), first.Cause, first.Remedy)
	}
	return exitError{errors.New("the cluster is not healthy: " + printable(string(c.Health)+": "+labelNodes(c.Nodes).shorten(why))), exitUnhealthy}
}
