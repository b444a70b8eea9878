package setting

import "testing"

// The YAML standard forbids these forms, but releases have started with them.
func TestLenientYAMLOfEarlierReleasesIsRead(t *testing.T) {
	t.Parallel()
	for content, want := range map[string]string{
		`dc: "east"#main`:    "east",
		`peers: [a, b]#seed`: "a,b",
		`rack: "bob\'s"`:     "bob's",
	} {
		root, err := decodeMapping([]byte(content))
		if err != nil {
			t.Errorf("%s: %v", content, err)
		} else if got, err := valueText(root.Content[1], true); got != want || err != nil {
			t.Errorf("%s is read as %q, %v", content, got, err)
		}
	}
}
