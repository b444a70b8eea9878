package houserules

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const moduleRoot = "../../.."

// readFile reads a file by its slash-separated path from the module's root.
func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := fs.ReadFile(os.DirFS(moduleRoot), name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// readTree reads the module's files with a suffix, except those in testdata and hidden directories.
func readTree(t *testing.T, suffix string) map[string]string {
	t.Helper()
	files := make(map[string]string)
	err := fs.WalkDir(os.DirFS(moduleRoot), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && name != "." && (d.Name() == "testdata" || strings.HasPrefix(d.Name(), ".")):
			return fs.SkipDir
		case !d.IsDir() && strings.HasSuffix(name, suffix):
			files[name] = readFile(t, name)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// manual returns the text of every Markdown page by its path.
func manual(t *testing.T) map[string]string {
	t.Helper()
	return readTree(t, ".md")
}

// rows returns the cells of the tables whose first column has this title.
func rows(text, title string) (found [][]string) {
	inside := false
	for line := range strings.Lines(text) {
		cells := strings.Split(strings.Trim(strings.TrimSpace(line), "|"), "|")
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		switch {
		case !strings.HasPrefix(line, "|"):
			inside = false
		case !inside:
			inside = cells[0] == title
		case cells[0] != "---":
			found = append(found, cells)
		}
	}
	return found
}

func exists(name string) bool {
	_, err := fs.Stat(os.DirFS(moduleRoot), name)
	return err == nil
}

var (
	fencedBlock  = regexp.MustCompile("(?s)```(\\w*)\n(.*?)```")
	markdownLink = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading      = regexp.MustCompile(`(?m)^#+ (.*)$`)
	notInAnchor  = regexp.MustCompile(`[^\pL\pN _-]`)
	quotedSource = regexp.MustCompile("`([a-z0-9_/]+/[a-z0-9_]+\\.go)`")
	mappedFolder = regexp.MustCompile(`(?m)^[├└]─ (\w+)/`)
	exampleFunc  = regexp.MustCompile(`(?ms)^func Example.*?^}$`)
	pageInSource = regexp.MustCompile(`\b(?:docs|changelog|bench/results)/[a-z/-]+\.md\b`)
)

// hasAnchor reports whether a page has a heading with this anchor, by GitHub's rules.
func hasAnchor(text, anchor string) bool {
	for _, h := range heading.FindAllStringSubmatch(text, -1) {
		if strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-") == anchor {
			return true
		}
	}
	return false
}

// TestLinksResolve checks the manual's relative links, their anchors and the source files that it names.
func TestLinksResolve(t *testing.T) {
	t.Parallel()
	pages := manual(t)
	for file, text := range pages {
		text = fencedBlock.ReplaceAllString(text, "")
		for _, link := range markdownLink.FindAllStringSubmatch(text, -1) {
			if strings.Contains(link[1], "://") {
				continue
			}
			relative, anchor, _ := strings.Cut(link[1], "#")
			target := file
			if relative != "" {
				target = path.Join(path.Dir(file), relative)
			}
			if !exists(target) || anchor != "" && !hasAnchor(pages[target], anchor) {
				t.Errorf("%s: broken link %s", file, link[1])
			}
		}
		for _, source := range quotedSource.FindAllStringSubmatch(text, -1) {
			if !exists(source[1]) {
				t.Errorf("%s names %s, which does not exist", file, source[1])
			}
		}
	}
}

// TestSourceNamesRealPages checks the pages that comments and messages refer to.
func TestSourceNamesRealPages(t *testing.T) {
	t.Parallel()
	for file, text := range readTree(t, ".go") {
		for _, page := range pageInSource.FindAllString(text, -1) {
			if !exists(page) {
				t.Errorf("%s names %s, which does not exist", file, page)
			}
		}
	}
}

func TestIndexLinksEveryPage(t *testing.T) {
	t.Parallel()
	index := readFile(t, "docs/README.md")
	for file := range manual(t) {
		if page, ok := strings.CutPrefix(file, "docs/"); ok && page != "README.md" && !strings.Contains(index, "("+page+")") {
			t.Errorf("docs/README.md has no link to %s", file)
		}
	}
}

func TestOverviewMapsInternal(t *testing.T) {
	t.Parallel()
	var mapped, folders []string
	for _, line := range mappedFolder.FindAllStringSubmatch(readFile(t, "docs/design/overview.md"), -1) {
		mapped = append(mapped, line[1])
	}
	entries, err := fs.ReadDir(os.DirFS(moduleRoot), "internal")
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range entries {
		if entry.IsDir() {
			folders = append(folders, entry.Name())
		}
	}
	if slices.Sort(mapped); !slices.Equal(mapped, folders) {
		t.Errorf("docs/design/overview.md maps %v, but internal has %v", mapped, folders)
	}
}

// prose returns a page's words outside its code blocks.
func prose(text string) []string {
	return strings.Fields(indentedBlock.ReplaceAllString(fencedBlock.ReplaceAllString(text, ""), "\n"))
}

// TestPagesAreShort counts no code, so that no page loses a sample to the limit. It exempts the benchmarks' generated tables.
func TestPagesAreShort(t *testing.T) {
	t.Parallel()
	for file, text := range manual(t) {
		maxWords := 2500
		if file == "README.md" {
			maxWords = 1400
		}
		if words := len(prose(text)); words > maxWords && file != "bench/results/tables.md" {
			t.Errorf("%s has %d words of prose, more than %d: shorten or split it", file, words, maxWords)
		}
	}
}

// TestManualIsShort limits README.md and the pages in docs together. It counts all words outside fenced blocks, as wc -w does.
func TestManualIsShort(t *testing.T) {
	t.Parallel()
	const maxWords = 53_000
	words := 0
	for file, text := range manual(t) {
		if file == "README.md" || strings.HasPrefix(file, "docs/") {
			words += len(strings.Fields(fencedBlock.ReplaceAllString(text, "")))
		}
	}
	if words > maxWords {
		t.Errorf("README.md and docs have %d words outside fenced blocks, more than %d: drop whole cases, and do not shorten sentences", words, maxWords)
	}
}

// testedExamples returns the unindented code of the examples, without the Example functions that go test only compiles.
func testedExamples(t *testing.T) string {
	t.Helper()
	var code strings.Builder
	for file, text := range readTree(t, ".go") {
		if !strings.HasPrefix(strings.TrimPrefix(file, "hashiraft/"), "examples/") && !strings.HasPrefix(path.Base(file), "example_") {
			continue
		}
		code.WriteString(unindent(exampleFunc.ReplaceAllStringFunc(text, func(example string) string {
			if strings.Contains(example, "// Output:") {
				return example
			}
			return ""
		})))
	}
	return code.String()
}

// TestGoBlocksAreCompiled checks that each Go block is an excerpt of an example that the tests compile and run.
func TestGoBlocksAreCompiled(t *testing.T) {
	t.Parallel()
	code, found := testedExamples(t), 0
	for file, text := range manual(t) {
		for _, block := range fencedBlock.FindAllStringSubmatch(text, -1) {
			if block[1] != "go" {
				continue
			}
			found++
			if !strings.Contains(code, unindent(block[2])) {
				t.Errorf("%s: no example that runs contains this block:\n%s", file, block[2])
			}
		}
	}
	if found < 56 {
		t.Errorf("found only %d Go blocks", found)
	}

	comment, _, _ := strings.Cut(readFile(t, "doc.go"), "\npackage ")
	blocks := commentBlock.FindAllString(comment, -1)
	if len(blocks) == 0 {
		t.Error("the package comment has no sample")
	}
	for _, block := range blocks {
		if !strings.Contains(code, unindent(commentMarker.ReplaceAllString(block, ""))) {
			t.Errorf("doc.go: no example that runs contains this block:\n%s", block)
		}
	}
}

// TestReadmeBeginsWithAWholeProgram checks that a reader can paste the first sample, and meets it again in getting started.
func TestReadmeBeginsWithAWholeProgram(t *testing.T) {
	t.Parallel()
	_, program, _ := strings.Cut(readFile(t, "examples/hello/main.go"), "\n")
	for _, page := range []string{"README.md", "docs/guide/getting-started.md"} {
		if _, rest, _ := strings.Cut(readFile(t, page), "```go\n"); !strings.HasPrefix(rest, program+"```") {
			t.Errorf("%s: the first Go block is not all of examples/hello/main.go", page)
		}
	}
}

func unindent(text string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		b.WriteString(strings.TrimSpace(line) + "\n")
	}
	return b.String()
}
