package nodetest

import (
	"io"
	"regexp"
	"strings"
	"testing"
)

// sample is a line of the text format: a name, perhaps a label, and a value.
var sample = regexp.MustCompile(`^(copycat_[a-z_]+)(?:\{structure="([0-9A-Z]{26})"\}|\{kind="([a-z_]+)",severity="(?:critical|warning)"\})? ([0-9]+)$`)

// Samples reads what WriteMetrics writes, and fails for what is not in its format.
func Samples(t *testing.T, cc interface{ WriteMetrics(io.Writer) error }) map[string]string {
	t.Helper()
	var text strings.Builder
	if err := cc.WriteMetrics(&text); err != nil {
		t.Fatal(err)
	}
	out := make(map[string]string)
	typed := ""
	for line := range strings.Lines(text.String()) {
		line = strings.TrimSuffix(line, "\n")
		if name, ok := strings.CutPrefix(line, "# TYPE "); ok {
			typed, _, _ = strings.Cut(name, " ")
			continue
		}
		if strings.HasPrefix(line, "# HELP copycat_") {
			continue
		}
		m := sample.FindStringSubmatch(line)
		if m == nil || m[1] != typed {
			t.Fatalf("line %q behind the type of %s", line, typed)
		}
		if _, twice := out[m[1]+m[2]+m[3]]; twice {
			t.Errorf("%s is there twice", line)
		}
		out[m[1]+m[2]+m[3]] = m[4]
	}
	return out
}
