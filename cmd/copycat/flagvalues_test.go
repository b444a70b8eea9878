package main

import (
	"strings"
	"testing"
)

func TestBadValueIsToldWhatTheFlagTakes(t *testing.T) {
	t.Parallel()
	for typed, want := range map[string]string{
		"get DIR m k -revision hunter2":           "-revision has no valid value: expected a whole number",
		"get DIR m k -absent-code hunter2":        "expected a whole number that is not negative",
		"status DIR -json=maybe":                  "expected true or false",
		"put DIR m k v -ttl hunter2":              "expected a duration",
		"put DIR m k v -max-value-bytes hunter2":  "expected a size",
		"put DIR m k v -max-value-bytes 1,5MB":    "expected a size",
		"put DIR m k v -max-value-bytes 64.000":   "expected a size",
		"put DIR m k v -max-value-bytes 02000000": "leading zero",
		"put DIR m k v -max-value-bytes 1.5":      "expected a size",
		"status -config node.yaml":                "-config is a flag of copycat serve",
		"get -dir=DIR m k":                        "given as DIR or in COPYCAT_DIR",
		"keys DIR m -limit -1":                    "not negative",
		"wait DIR -timeout 5":                     `"5" for flag -timeout: expected a duration`,
		"certs DIR a=b -days week":                "expected a whole number",
		"alter DIR m -voters three":               "expected a whole number",
		"alter DIR m -read-delay 5":               "expected a duration",
	} {
		var out strings.Builder
		code := run(t.Context(), strings.Fields(typed), strings.NewReader(""), &out, &out)
		if said := out.String(); code != 2 || !strings.Contains(said, want) || strings.Contains(said, "dash") || strings.Contains(said, "hunter2") {
			t.Errorf("copycat %s: exit code %d and %q, want %q", typed, code, said, want)
		}
	}
}

func TestDurationFlagsTakeDays(t *testing.T) {
	t.Parallel()
	for _, typed := range []string{"put DIR m k v -ttl 7d", "alter DIR m -read-delay 0d", "backup DIR FILE -quorum-timeout 1d"} {
		expect(t, 1, "no node runs", strings.Fields(typed)...)
	}
}
