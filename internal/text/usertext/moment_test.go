package usertext

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestMoment(t *testing.T) {
	t.Parallel()
	want := time.Date(2026, 3, 1, 9, 30, 0, 0, time.UTC)
	now := want.Add(90 * time.Minute)
	for _, text := range []string{
		"90m", "-90m", "1h30m", "1.5h", "90 minutes ago", "1 hour, 30 min ago", "5400s", "@1772357400", " “90m” ",
		"2026-03-01T09:30:00Z", "2026-03-01 09:30:00Z", "2026-03-01t09:30z", "2026-03-01 09:30 UTC", "2026-03-01 09:30", "2026/3/1 9:30",
		"2026-03-01T10:30:00+01:00", "2026-03-01 04:00 -0530", "2026-03-01 10:30:00,000+01", "2026-03-01 10:30:00 +0100 CET",
		"09:30", "today 10:30+01:00",
	} {
		if got, err := Moment(text, now); err != nil || !got.Equal(want) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	for text, want := range map[string]time.Time{
		"latest": {}, "2d": now.AddDate(0, 0, -2), "yesterday 09:30Z": want.AddDate(0, 0, -1), "2026-03-01T09:30:00.250Z": want.Add(250 * time.Millisecond),
	} {
		if got, err := Moment(text, now); err != nil || !got.Equal(want) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{
		"", "10", "1M", "+10m", "1772357400", "yesterday", "2026-03-01", "01/03/2026 09:30", "2026-03-01 09:30 CST", "9:30 pm",
		"2026-02-30 09:30Z", "25:00", "2026-03-01 09:30+25", "0001-01-01T00:00:00Z", "99999999999w",
	} {
		if got, err := Moment(text, now); !errors.Is(err, ErrMoment) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	_, err := Moment("2026-03-01 09:30", now.In(time.FixedZone("CET", 3600)))
	if !errors.Is(err, ErrMoment) || !strings.Contains(err.Error(), "2026-03-01T09:30:00Z") || !strings.Contains(err.Error(), "2026-03-01T09:30:00+01:00") {
		t.Errorf("a time without a zone, on a machine that does not use UTC: %v", err)
	}
}

func TestMomentOffersTheMachinesOwnDay(t *testing.T) {
	t.Parallel()
	evening := time.Date(2026, 3, 1, 20, 0, 0, 0, time.FixedZone("PST", -8*3600)) // 2 March in UTC
	_, err := Moment("yesterday 17:00", evening)
	if !errors.Is(err, ErrMoment) || !strings.Contains(err.Error(), "2026-03-01T17:00:00Z") || !strings.Contains(err.Error(), "2026-02-28T17:00:00-08:00") {
		t.Error(err)
	}
}

func TestDurationTakesDaysBesideWhatGoReads(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"0": 0, "250us": 250 * time.Microsecond, "-1s": -time.Second, ".5h": 30 * time.Minute, "2000000h": 2000000 * time.Hour,
		"7d": 7 * day, "1.5d": 36 * time.Hour, "1d12h": 36 * time.Hour, "2w": 14 * day, "-1d": -day, "0d": 0,
	} {
		if got, err := Duration(text); err != nil || got != want {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "-", "30", "d", "1M", "1,5d", "--1d", "1d-1h", "999999d"} {
		if got, err := Duration(text); err == nil {
			t.Errorf("%q: %v", text, got)
		}
	}
}
