package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestReferenceMatchesHelp checks that the reference pages list exactly the commands and flags that -h prints.
func TestReferenceMatchesHelp(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/reference/cli.md")
	noError(t, err)
	data, err := os.ReadFile("../../docs/reference/cli-data.md")
	noError(t, err)
	backup, err := os.ReadFile("../../docs/reference/cli-backup.md")
	noError(t, err)
	maintenance, err := os.ReadFile("../../docs/reference/cli-maintenance.md")
	noError(t, err)
	page = slices.Concat(data, maintenance, backup, page)
	help := func(args ...string) string {
		var out strings.Builder
		if code := run(t.Context(), append(args, "-h"), strings.NewReader(""), &out, &out); code != 0 {
			t.Fatalf("copycat %v -h: exit code %d: %s", args, code, &out)
		}
		return out.String()
	}
	find := func(pattern, text string) (names []string) {
		for _, match := range regexp.MustCompile("(?m)"+pattern).FindAllStringSubmatch(text, -1) {
			names = append(names, match[1])
		}
		slices.Sort(names)
		return names
	}

	commands := find(`^  ([a-z-]+)  `, help())
	if documented := find(`^## copycat (\S+)$`, string(page)); len(commands) == 0 || !slices.Equal(documented, commands) {
		t.Errorf("documented commands %v, want %v", documented, commands)
	}
	for _, command := range commands {
		_, section, _ := strings.Cut(string(page), "\n## copycat "+command+"\n")
		section, _, _ = strings.Cut(section, "\n## ")
		documented, flags := find("^\\| `(-[a-z-]+)` \\| \\S", section), find(`^  (-[a-z-]+)`, help(command))
		if command == "serve" { // the table of Config fields lists the rest
			fields, err := os.ReadFile("../../docs/reference/config.md")
			noError(t, err)
			documented = slices.Compact(slices.Sorted(slices.Values(append(documented, find("`(-[a-z-]+)`(?:,| \\|)", string(fields))...))))
		}
		if strings.Contains(help(command), "one JSON object per line") {
			documented = slices.Sorted(slices.Values(append(documented, "-json", "-timeout")))
		}
		if at := strings.Index(string(data), "## copycat "+command+"\n"); at >= 0 && at <= strings.Index(string(data), "## copycat consumers\n") {
			documented = slices.Sorted(slices.Values(append(documented, "-keyring-file")))
		}
		if command != "serve" && slices.Contains(flags, "-tls-dir") { // the section on remote nodes lists the rest
			_, remote, _ := strings.Cut(string(page), "\n## Remote nodes\n")
			documented = slices.Compact(slices.Sorted(slices.Values(append(documented, find("`(-[a-z-]+)`(?:,| \\|)", remote)...))))
		}
		if !slices.Equal(documented, flags) {
			t.Errorf("copycat %s: documented flags %v, want %v", command, documented, flags)
		}
	}
}
