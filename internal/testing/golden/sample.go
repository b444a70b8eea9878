package golden

import (
	"regexp"
	"strings"
	"testing"
)

// varying matches what differs between two runs of a command.
var varying = regexp.MustCompile(strings.Join([]string{
	`[0-9A-HJKMNP-TV-Z]{26}`, // an ID
	`\d+\.\d+-[0-9a-f]{4}\b`, // a recovered incarnation
	`\d+(\.\d+)? (B|KiB)\b`,  // a size
	`\d+m\d+`,                // the minutes and seconds of a span
	`\d+(/\d+|\.\d+)?`,
}, "|"))

// CompareSample fails the test unless got has the same words as testdata/golden/manual/NAME.txt, which is the
// output of an earlier run that the manual shows. The two may differ in IDs, times, numbers and the width of columns.
func CompareSample(t *testing.T, name, got string) {
	t.Helper()
	file := "manual/" + name + ".txt"
	if sample := string(Read(t, file, []byte(got))); shape(sample) != shape(got) {
		t.Errorf("the output differs from testdata/golden/%s; to accept it, delete that file and run the test again:\n%s", file, got)
	}
}

func shape(output string) string {
	var b strings.Builder
	for line := range strings.Lines(varying.ReplaceAllStringFunc(output, mask)) {
		b.WriteString(strings.Join(strings.Fields(line), " ") + "\n")
	}
	return b.String()
}

// mask keeps a count such as 3/3, by which a reader tells that a command has worked.
func mask(value string) string {
	if strings.Contains(value, "/") {
		return value
	}
	return "#"
}
