package long

import "testing"

func TestVariableSelectsLongTests(t *testing.T) {
	for value, want := range map[string]bool{"": Soak(), "0": Soak(), "1": true} {
		t.Setenv(Variable, value)
		ran := false
		t.Run("value="+value, func(t *testing.T) {
			Only(t)
			ran = true
		})
		if full := Size(1, 2) == 2; ran != want || full != want {
			t.Errorf("%s=%q: ran %t, full size %t, want %t", Variable, value, ran, full, want)
		}
	}
}
