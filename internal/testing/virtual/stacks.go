package virtual

import (
	"fmt"
	"regexp"
	"runtime"
	"slices"
	"strings"
)

const module = "github.com/copycat-replication/copycat"

// goroutine is one entry of a stack dump.
type goroutine struct {
	id, state string
	bubble    string // empty: none
	durable   bool   // blocked in a way that lets virtual time advance
	stack     string
}

var (
	headerPattern = regexp.MustCompile(`^goroutine (\d+) [^\[]*\[([^,\]]*)`)
	bubblePattern = regexp.MustCompile(`synctest bubble (\d+)`)
	callPattern   = regexp.MustCompile(`(?m)^(\S+)\([^()]*\)\n\t(.+:\d+)`)
)

// goroutines returns the caller's goroutine first, and the others if all is set.
func goroutines(all bool) (list []goroutine) {
	dump := make([]byte, 1<<16)
	n := runtime.Stack(dump, all)
	for ; n == len(dump); n = runtime.Stack(dump, all) {
		dump = make([]byte, 4*n)
	}
	for stack := range strings.SplitSeq(string(dump[:n]), "\n\n") {
		line, _, _ := strings.Cut(stack, "\n")
		if header := headerPattern.FindStringSubmatch(line); header != nil {
			g := goroutine{id: header[1], state: header[2], durable: strings.Contains(line, "(durable)"), stack: stack}
			if bubble := bubblePattern.FindStringSubmatch(line); bubble != nil {
				g.bubble = bubble[1]
			}
			list = append(list, g)
		}
	}
	return list
}

func self() goroutine { return goroutines(false)[0] }

// InBubble reports whether the caller runs in virtual time.
func InBubble() bool { return self().bubble != "" }

func inBubble(bubble string) []goroutine {
	return slices.DeleteFunc(goroutines(true), func(g goroutine) bool { return g.bubble != bubble })
}

func (g goroutine) computes() bool {
	return g.state == "running" || g.state == "runnable" || strings.HasPrefix(g.state, "GC ") || g.state == "preempted"
}

// standardRoots are the first elements of the standard library's import paths, and the runtime's frame "panic". A path
// without a dot proves nothing, because a user's module may be called "ticks".
var standardRoots = strings.Fields(`archive bufio bytes cmp compress container context crypto database debug embed encoding
	errors expvar flag fmt go hash html image index internal io iter log maps math mime net os panic path plugin reflect regexp
	runtime slices sort strconv strings structs sync syscall testing text time unicode unique uuid vendor weak`)

// isStandard reports whether a function, as a stack names it, belongs to the standard library.
func isStandard(function string) bool {
	root, _, nested := strings.Cut(function, "/")
	if !nested {
		root, _, _ = strings.Cut(root, ".")
	}
	return slices.Contains(standardRoots, root)
}

// caller returns the innermost function outside the standard library, and its position.
func (g goroutine) caller() (function, position string) {
	for _, call := range callPattern.FindAllStringSubmatch(g.stack, -1) {
		function, position = call[1], call[2]
		if !isStandard(function) {
			break
		}
	}
	return function, position
}

// Stacks describes the goroutines of the caller's bubble.
func Stacks() string { return describe(inBubble(self().bubble)) }

// describe prints one stack for all goroutines that are in the same calls.
func describe(list []goroutine) string {
	var distinct []string
	first, count := map[string]string{}, map[string]int{}
	for _, g := range list {
		key := ""
		for _, call := range callPattern.FindAllStringSubmatch(g.stack, -1) {
			key += call[2]
		}
		if count[key]++; count[key] == 1 {
			distinct, first[key] = append(distinct, key), g.stack
		}
	}
	var b strings.Builder
	for _, key := range distinct {
		if count[key] > 1 {
			fmt.Fprintf(&b, "%d like this one:\n", count[key])
		}
		b.WriteString(first[key] + "\n\n")
	}
	return b.String()
}
