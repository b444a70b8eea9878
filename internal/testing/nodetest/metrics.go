package nodetest

import (
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// sample is a line of the text format: a name, perhaps a label, and a value.
var sample = regexp.MustCompile(`^(copycat_[a-z_]+)(?:\{structure="([0-9A-Z]{26})"\}|\{kind="([a-z_]+)",severity="(?:critical|warning)"\}|\{(?:le|voters|peer_dc|served)="((?:[^"\\]|\\.)+)"\}|\{feature_level="[0-9]+",goversion="[^"]+",version="[^"]+"\}|(\{structure="[0-9A-Z]{26}",name="(?:[^"\\]|\\.)*"(?:,kind="[a-z_]+",severity="(?:critical|warning)")?\}))? ([0-9]+(?:\.[0-9]+)?)$`)

// Samples reads what WriteMetrics writes, and fails for what is not in its format.
func Samples(t *testing.T, cc interface{ WriteMetrics(io.Writer) error }) map[string]string {
	t.Helper()
	var text strings.Builder
	if err := cc.WriteMetrics(&text); err != nil {
		t.Fatal(err)
	}
	out := make(map[string]string)
	var typed []string // the names that the last TYPE line allows
	for line := range strings.Lines(text.String()) {
		line = strings.TrimSuffix(line, "\n")
		if name, ok := strings.CutPrefix(line, "# TYPE "); ok {
			name, kind, _ := strings.Cut(name, " ")
			if typed = []string{name}; kind == "histogram" {
				typed = []string{name + "_bucket", name + "_sum", name + "_count"}
			}
			continue
		}
		if strings.HasPrefix(line, "# HELP copycat_") {
			continue
		}
		m := sample.FindStringSubmatch(line)
		if m == nil || !slices.Contains(typed, m[1]) {
			t.Fatalf("line %q behind the type of %s", line, typed)
		}
		key := strings.Join(m[1:6], "")
		if _, twice := out[key]; twice {
			t.Errorf("%s is there twice", line)
		}
		out[key] = m[6]
	}
	return out
}
