package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
)

// maxShownPerKind bounds the causes that are printed for conditions of one kind. status -verbose has all.
const maxShownPerKind = 10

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
func printConditions(out *printer, conditions []clusterstatus.Condition, labels nodeLabels) {
	groups := groupBy(conditions, func(c clusterstatus.Condition) string { return fmt.Sprint(c.Severity, c.Kind, generalRemedy(c)) })
	slices.SortStableFunc(groups, func(a, b []clusterstatus.Condition) int {
		return strings.Compare(string(a[0].Severity), string(b[0].Severity)) // "critical" comes before "warning"
	})
	for _, group := range groups {
		first := slices.MinFunc(group, func(a, b clusterstatus.Condition) int { return a.Since.Compare(b.Since) })
		out.heading(fmt.Sprintf("%s %s%s%s, since %s", strings.ToUpper(string(first.Severity)), first.Kind, ofSubjects(group), onNodes(group, labels), timestamp(first.Since)))
		printCauses(out, group, labels)
		remedy := first.Remedy
		if slices.ContainsFunc(group, func(c clusterstatus.Condition) bool { return c.Remedy != remedy }) {
			remedy = generalRemedy(first)
		}
		out.row("  remedy: " + remedy)
	}
}

// printCauses prints each cause of similar conditions once.
func printCauses(out *printer, similar []clusterstatus.Condition, labels nodeLabels) {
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
		out.row("  cause:  " + text)
	}
	if hidden > 0 {
		out.row(fmt.Sprintf("  and %d more %s; copycat status -verbose DIR lists all of a node's", hidden, similar[0].Kind))
	}
}

// printEveryCondition prints each condition as its node has reported it, for -verbose.
func printEveryCondition(out *printer, conditions []clusterstatus.Condition, labels nodeLabels) {
	for i, c := range conditions {
		one := conditions[i : i+1]
		out.heading(fmt.Sprintf("%s %s%s%s, since %s", strings.ToUpper(string(c.Severity)), c.Kind, ofSubjects(one), onNodes(one, labels), timestamp(c.Since)))
		out.row("  cause:  " + c.Cause)
		out.row("  remedy: " + c.Remedy)
		if c.More > 0 {
			out.row(fmt.Sprintf("  and %d more like it on that node", c.More))
		}
	}
}
