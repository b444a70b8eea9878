package main

import "testing"

func TestValueLimitTakesUnits(t *testing.T) {
	for text, want := range map[string]int{"1000": 1000, "64KiB": 64 << 10, "1.5 KiB": 1536, "1.000": 0, "1,5KB": 0, "2GiB": 0} {
		got, err := parseValueLimit(text)
		if refused := want == 0; refused != (err != nil) || !refused && got != want {
			t.Errorf("%s: %d, %v, want %d bytes", text, got, err, want)
		}
	}
}
