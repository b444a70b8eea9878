package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/archive/s3"
	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node/config/setting"
)

// openStore returns the store at s3://BUCKET/PREFIX, or in a directory. Its errors do not quote a URL, which may hold a secret.
func openStore(location string) (archive.Store, error) {
	if dir, isDir := setting.Directory(location); isDir {
		return archive.Dir(dir), nil
	}
	if strings.HasPrefix(strings.ToLower(location), "s3:") {
		return s3.Open(location)
	}
	return nil, fmt.Errorf("%w: an archive is a directory or s3://BUCKET/PREFIX; add ?endpoint=URL for a compatible server", copycat.ErrConfig)
}

// describeArchive lists what an archive can restore, or tells a cluster that archiving has ended.
func describeArchive(ctx context.Context, t *task) error {
	end := t.flags.Bool("end", false, "tell the cluster that runs on DIR that it is no longer archived, which ends its warnings")
	t.flags.BoolVar(&t.json, "json", false, "print JSON")
	explain(t.flags, "[FLAGS] ARCHIVE | -end DIR", "Shows which moments the archive in a directory or at s3://BUCKET/PREFIX can restore, with its gaps, size and needed keys.")
	operands, err := parseOperands(t.flags, t.args, func() []string {
		if *end {
			return []string{"DIR"}
		}
		return []string{"ARCHIVE"}
	})
	if err != nil {
		return err
	}
	if *end {
		t.dir, t.timeout = operands[0], time.Minute
		if _, err := request(ctx, t, nodestatus.EndArchive, struct{}{}); err != nil {
			return printableError{err}
		}
		return emit(t, struct{}{}, "archiving has ended; the archive's objects stay")
	}
	store, err := openStore(operands[0])
	if err != nil {
		return usageError(t.flags, err.Error())
	}
	timelines, err := archive.Describe(ctx, store)
	if err != nil {
		return printableError{fmt.Errorf("%s: %w", store, err)}
	}
	var damage error
	views := make([]timelineView, len(timelines))
	for i, timeline := range timelines {
		views[i], damage = viewTimeline(timeline), cmp.Or(damage, timeline.Damage)
	}
	err = display.Show(t.out, t.json, views, func(out *display.Printer, views []timelineView) { printTimelines(out, store, views) })
	if err == nil && damage != nil {
		return exitError{printableError{damage}, exitCorrupt}
	}
	return err
}

// timelineView is the output of copycat archive for one timeline.
type timelineView struct {
	Name       string      `json:"timeline"`
	ClusterID  string      `json:"cluster_id"`
	Origin     string      `json:"origin"`
	Ranges     []rangeView `json:"ranges"`
	Gaps       []rangeView `json:"gaps"`
	Structures []string    `json:"structures"`
	Objects    int         `json:"objects"`
	Bytes      int64       `json:"bytes"`
	Keys       []keyView   `json:"keys"`
	Corruption string      `json:"corruption,omitempty"`
}

type rangeView struct {
	From    time.Time `json:"from"`
	To      time.Time `json:"to"`
	Partial bool      `json:"partial,omitempty"`
}

type keyView struct {
	ID    copycat.KeyID `json:"id"`
	Until time.Time     `json:"until,omitzero"`
}

func viewTimeline(t archive.Timeline) timelineView {
	v := timelineView{
		Name: t.Name, ClusterID: t.ClusterID, Origin: t.Origin, Objects: t.Objects, Bytes: t.Bytes, Corruption: nodestatus.Text(t.Damage),
		Ranges: []rangeView{}, Gaps: []rangeView{}, Structures: []string{}, Keys: []keyView{},
	}
	for _, r := range t.Ranges {
		v.Ranges = append(v.Ranges, rangeView{From: r.From, To: r.To})
	}
	for _, g := range t.Gaps {
		v.Gaps = append(v.Gaps, rangeView{g.From, g.To, g.Partial})
	}
	for _, s := range t.Structures {
		v.Structures = append(v.Structures, cmp.Or(s.Name, s.ID.String()))
	}
	for _, k := range t.Keys {
		v.Keys = append(v.Keys, keyView(k))
	}
	return v
}

// exactTime prints a time that -at reads back exactly.
func exactTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

func printTimelines(out *display.Printer, store archive.Store, timelines []timelineView) {
	const mostNames = 10
	for i, t := range timelines {
		if i > 0 {
			out.Line("")
		}
		out.Row("timeline", t.Name)
		out.Row("cluster", t.ClusterID)
		out.Row("origin", t.Origin)
		for _, r := range t.Ranges {
			out.Row("restorable", exactTime(r.From)+" to "+exactTime(r.To))
		}
		for _, g := range t.Gaps {
			text := exactTime(g.From) + " to " + exactTime(g.To)
			if g.Partial {
				text += " (some structures are behind; the others restore)"
			}
			out.Row("gap", text)
		}
		names := strings.Join(t.Structures[:min(len(t.Structures), mostNames)], ", ")
		if more := len(t.Structures) - mostNames; more > 0 {
			names += fmt.Sprintf(" and %d more", more)
		}
		out.Row("structures", cmp.Or(names, "none"))
		out.Row("size", fmt.Sprintf("about %s in %d objects", humanize.IBytes(uint64(t.Bytes)), t.Objects))
		for _, k := range t.Keys {
			if k.Until.IsZero() {
				out.Row("needs", fmt.Sprintf("key %d, which is in use", k.ID))
			} else {
				out.Row("needs", fmt.Sprintf("key %d for the moments up to %s", k.ID, exactTime(k.Until)))
			}
		}
		if t.Corruption != "" {
			out.Row("corrupt", t.Corruption)
		}
	}
	if len(timelines) > 1 {
		out.Line("\nRetention covers only a timeline that is being written. To delete another, remove the folder of its name from %s.", display.Printable(fmt.Sprint(store)))
	}
}

// timelineChoice lists the candidates of an ambiguous restore.
type timelineChoice struct {
	store archive.Store
	cause *archive.AmbiguousError
}

func (e timelineChoice) Error() string {
	text := display.Printable(fmt.Sprint(e.store)) + ": several timelines could be meant; choose one with -timeline"
	for _, c := range e.cause.Candidates {
		text += fmt.Sprintf("\n\n  timeline    %s\n  origin      %s\n  moments     %s to %s\n  structures  %d",
			display.Printable(c.Timeline), display.Printable(c.Origin), exactTime(c.From), exactTime(c.To), c.Structures)
	}
	return text
}

func (e timelineChoice) Unwrap() error { return e.cause }
