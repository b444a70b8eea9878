package houserules

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// commandLine tells a block of commands from output, configuration and Go code.
	commandLine = regexp.MustCompile(`(?m)^\s*(\$ )?([A-Z_]+=\S* )*(go (-C|build|doc|env|generate|get|install|list|mod|run|test|tool|vet)|\.(ci)?/[\w/.-]+|` +
		`aws|cat|cd|chmod|chown|copycat|cp|curl|distmap|docker|echo|export|git|gunzip|helm|ifconfig|journalctl|kill|kubectl|kvstore|` +
		`ls|make|mkdir|modprobe|mv|rm|scp|set|ssh|sudo|sysctl|systemctl|tar)( \S|$)`)
	indentedBlock = regexp.MustCompile(`(?m)^\n((?: {4}.*\n)+)`)
	commentBlock  = regexp.MustCompile(`(?m)(?:^\t*//\t.*\n)+`)
	commentMarker = regexp.MustCompile(`(?m)^\t*//`)

	// literalText is what both shells take literally, and the parameters that resemble a glob.
	literalText = regexp.MustCompile(`(?s)\\.|'[^']*'|"(?:\\.|[^"\\])*"|\$[?*#!]|\$\{[^}]*\}`)
	hereDoc     = regexp.MustCompile(`<<-?\s*['"]?(\w+)['"]?`)
	historyMark = regexp.MustCompile(`(^|[^$\\])![^\s=(]`)
)

// pasteHazards match the unquoted text that breaks at the prompt of zsh or bash.
var pasteHazards = []struct {
	pattern *regexp.Regexp
	reason  string
}{
	{regexp.MustCompile(`(^|[\s;&|])#`), "zsh passes a # comment on as arguments: move it into the text"},
	{regexp.MustCompile(`[?*]|\[[^\s\[]`), "zsh refuses a glob that matches no file: quote ?, * and ["},
	{regexp.MustCompile(`\s=\S`), "zsh expands a word that begins with =: quote it"},
	{historyMark, "! expands the history: put it in single quotes"},
	{regexp.MustCompile(`(?m)^\s*\$ `), "the prompt is no command: remove it"},
	{regexp.MustCompile(`<[\w-]+>`), "a <placeholder> is a redirection: write it in capitals"},
	{regexp.MustCompile(`['"]`), "a quote is not closed"},
}

// checkPaste reports why a block does not work when pasted at an interactive prompt.
func checkPaste(block string) error {
	var problems []error
	unquoted := literalText.ReplaceAllStringFunc(withoutHereDocs(block), func(literal string) string {
		if strings.HasPrefix(literal, `"`) && historyMark.MatchString(strings.Trim(literal, `"`)) {
			return "!x" // double quotes do not stop history expansion
		}
		return "x"
	})
	for _, hazard := range pasteHazards {
		if hazard.pattern.MatchString(unquoted) {
			problems = append(problems, errors.New(hazard.reason))
		}
	}
	return errors.Join(problems...)
}

func withoutHereDocs(block string) string {
	var commands strings.Builder
	end := ""
	for line := range strings.Lines(block) {
		if end == "" {
			commands.WriteString(line)
			if start := hereDoc.FindStringSubmatch(line); start != nil {
				end = start[1]
			}
		} else if strings.TrimSpace(line) == end {
			end = ""
		}
	}
	return commands.String()
}

// shellBlocksOfPage returns the blocks that are fenced as shell, and the unlabeled ones that contain a command.
func shellBlocksOfPage(text string) (blocks []string) {
	for _, fenced := range fencedBlock.FindAllStringSubmatch(text, -1) {
		language, block := fenced[1], fenced[2]
		if slices.Contains([]string{"sh", "bash", "zsh", "shell", "console"}, language) || language == "" && commandLine.MatchString(block) {
			blocks = append(blocks, block)
		}
	}
	for _, indented := range indentedBlock.FindAllStringSubmatch(fencedBlock.ReplaceAllString(text, ""), -1) {
		if commandLine.MatchString(indented[1]) {
			blocks = append(blocks, indented[1])
		}
	}
	return blocks
}

// shellBlocksOfSource returns the code blocks in Go comments that contain a command.
func shellBlocksOfSource(text string) (blocks []string) {
	if !strings.Contains(text, "//\t") { // much faster than the pattern
		return nil
	}
	for _, comment := range commentBlock.FindAllString(text, -1) {
		if block := commentMarker.ReplaceAllString(comment, ""); commandLine.MatchString(block) {
			blocks = append(blocks, block)
		}
	}
	return blocks
}

// TestShellBlocksCanBePasted checks the manual and the Go comments. Fence output that resembles a command as text.
func TestShellBlocksCanBePasted(t *testing.T) {
	t.Parallel()
	check := func(files map[string]string, blocksOf func(string) []string, atLeast int) {
		found := 0
		for file, text := range files {
			for _, block := range blocksOf(text) {
				found++
				if err := checkPaste(block); err != nil {
					t.Errorf("%s: %v\n%s", file, err, block)
				}
			}
		}
		if found < atLeast {
			t.Errorf("found only %d shell blocks, want at least %d", found, atLeast)
		}
	}
	check(manual(t), shellBlocksOfPage, 50)
	check(readTree(t, ".go"), shellBlocksOfSource, 10)
}

func TestPasteHazardsAreFound(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]string{
		"go test ./...  # the quick tests":          "comment",
		"# first\ngo test ./...":                    "comment",
		"curl localhost/keys?consistent=true":       "glob",
		"copycat certs certs pods=*.local":          "glob",
		"kubectl get pod -o jsonpath={.items[0]}":   "glob",
		"copycat put DIR map key =value":            "begins with =",
		`copycat put DIR map key "hello!world"`:     "history",
		"$ copycat status":                          "prompt",
		"copycat status <dir>":                      "placeholder",
		"copycat put DIR map key it's":              "not closed",
		`curl 'localhost/keys?a=[1]#b!c' "*" \? $?`: "",
		"go test \\\n  -run 'A$' ./a#b && [ -d a ]": "",
		"cat >a.yaml <<'END'\n# it's [1]\nEND":      "",
	} {
		indented := "    " + strings.ReplaceAll(command, "\n", "\n    ") + "\n"
		blocks := slices.Concat(
			shellBlocksOfPage("Text:\n\n"+indented),
			shellBlocksOfPage("```sh\n"+command+"\n```\n"),
			shellBlocksOfSource("//\t"+strings.ReplaceAll(command, "\n", "\n//\t")+"\n"),
		)
		if len(blocks) != 3 {
			t.Errorf("%q is found in %d of 3 forms", command, len(blocks))
		}
		for _, block := range blocks {
			if err := checkPaste(block); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%q: got %v, want %q", block, err, want)
			}
		}
	}
}
