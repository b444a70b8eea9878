package houserules

import (
	"strings"
	"testing"
)

// Only tests, benchmarks, other rigs and the test kit may import a test rig.
func TestProductImportsNoTestRig(t *testing.T) {
	t.Parallel()
	const rigs = module + "/internal/testing/"
	for _, s := range sources(t, "bench", "copycattest", "internal/testing") {
		for _, imp := range s.file.Imports {
			if strings.HasPrefix(imp.Path.Value, `"`+rigs) {
				t.Errorf("%s imports the test rig %s", s.name, imp.Path.Value)
			}
		}
	}
}
