package statustext

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/observe/condition"
)

// maxShownPerKind bounds the causes that are printed for conditions of one kind. status -verbose has all.
const maxShownPerKind = 10

// maxLacks bounds the lines that say what the structures lack.
const maxLacks = 5

// ofSubjects continues a condition's kind with the structures that it is about, if there are any.
func ofSubjects(conditions []clusterstatus.Condition) string {
	subjects := distinct(conditions, func(c clusterstatus.Condition) string { return subjectName(c.Structure, c.StructureName) })
	if len(subjects) == 0 {
		return ""
	}
	return " of " + someOf(subjects)
}

// onNodes continues a condition's kind with the nodes that report it, if they are known.
func onNodes(conditions []clusterstatus.Condition, labels nodeLabels) string {
	nodes := distinct(conditions, func(c clusterstatus.Condition) string { return c.Node })
	if len(nodes) == 0 {
		return ""
	}
	for i, node := range nodes {
		nodes[i] = labels.of(node)
	}
	return " on " + someOf(nodes)
}

// generalRemedy is a condition's remedy with a placeholder for its structure.
func generalRemedy(c clusterstatus.Condition) string {
	if c.Structure == "" {
		return c.Remedy
	}
	return strings.ReplaceAll(c.Remedy, c.Structure, "NAME")
}

// printConditions prints one paragraph for the conditions that have the same kind, severity and remedy.
func printConditions(out *display.Printer, conditions []clusterstatus.Condition, labels nodeLabels) {
	groups := groupBy(conditions, func(c clusterstatus.Condition) string { return fmt.Sprint(c.Severity, c.Kind, generalRemedy(c)) })
	slices.SortStableFunc(groups, func(a, b []clusterstatus.Condition) int {
		return strings.Compare(string(a[0].Severity), string(b[0].Severity)) // "critical" comes before "warning"
	})
	for _, group := range groups {
		first := slices.MinFunc(group, func(a, b clusterstatus.Condition) int { return a.Since.Compare(b.Since) })
		out.Heading(fmt.Sprintf("%s %s%s%s%s", strings.ToUpper(string(first.Severity)), first.Kind, ofSubjects(group), onNodes(group, labels), sinceClause(first.Since)))
		printCauses(out, group, labels)
		remedy := first.Remedy
		if slices.ContainsFunc(group, func(c clusterstatus.Condition) bool { return c.Remedy != remedy }) {
			remedy = generalRemedy(first)
		}
		out.Row("  remedy: " + remedy)
	}
}

// printCauses prints each cause of similar conditions once.
func printCauses(out *display.Printer, similar []clusterstatus.Condition, labels nodeLabels) {
	causes := groupBy(similar, func(c clusterstatus.Condition) string { return c.Cause })
	hidden := 0
	for i, same := range causes {
		for _, c := range same {
			hidden += c.More
		}
		if i >= maxShownPerKind {
			hidden += len(same)
			continue
		}
		text := labels.shorten(same[0].Cause)
		if where := ofSubjects(same) + onNodes(same, labels); len(causes) > 1 && where != "" {
			text += " [" + strings.TrimSpace(where) + "]"
		}
		out.Row("  cause:  " + text)
	}
	if hidden > 0 {
		out.Row(fmt.Sprintf("  and %d more %s; copycat status -verbose DIR lists all of a node's", hidden, similar[0].Kind))
	}
}

// printEveryCondition prints each condition as its node has reported it, for -verbose.
func printEveryCondition(out *display.Printer, conditions []clusterstatus.Condition, labels nodeLabels) {
	for i, c := range conditions {
		one := conditions[i : i+1]
		out.Heading(fmt.Sprintf("%s %s%s%s%s", strings.ToUpper(string(c.Severity)), c.Kind, ofSubjects(one), onNodes(one, labels), sinceClause(c.Since)))
		out.Row("  cause:  " + c.Cause)
		out.Row("  remedy: " + c.Remedy)
		if c.More > 0 {
			out.Row(fmt.Sprintf("  and %d more like it on that node", c.More))
		}
	}
}

// DescribeConditions returns a node's conditions as lines for a terminal, with the nodes that are down as one cause.
func DescribeConditions(own []condition.Condition, nodes []clusterstatus.Node) string {
	var out display.Printer
	labels := labelNodes(nodes)
	conditions := onNode("", own)
	if outage := clusterstatus.FindOutage(nodes, conditions); slices.ContainsFunc(conditions, outage.Explains) {
		conditions = printCause(&out, outage.Cause, outage, conditions, labels)
	}
	printConditions(&out, conditions, labels)
	return strings.TrimPrefix(out.String(), "\n")
}

// Missing lists the critical conditions, and says what the node waits for and what the structures lack.
func Missing(h nodestatus.Health, nodes []clusterstatus.Node) string {
	text := DescribeConditions(h.Conditions, nodes)
	if h.Waits != "" {
		text += display.Printable(labelNodes(nodes).shorten(h.Waits)) + "\n"
	}
	if len(h.Left) == 0 && text != "" {
		return strings.TrimSuffix(text, "\n")
	}
	text += english.Plural(len(h.Left), "structure is not healthy", "structures are not healthy")
	for i, same := range groupBy(h.Left, func(l nodestatus.Lack) string { return l.Lacks }) {
		if i == maxLacks {
			return text + "\n  …"
		}
		subjects := distinct(same, func(l nodestatus.Lack) string { return subjectName(l.ID, l.Name) + " (" + l.Role + ")" })
		text += "\n  " + display.Printable(someOf(subjects)+": "+labelNodes(nodes).shorten(same[0].Lacks))
	}
	return text
}

// sinceClause is empty if the start of a condition is unknown.
func sinceClause(start time.Time) string {
	if start.IsZero() {
		return ""
	}
	return ", since " + display.Timestamp(start)
}
