package usertext

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// ErrMoment reports a text that names no single moment.
var ErrMoment = errors.New("not a time")

var (
	spanPart = regexp.MustCompile(`^\s*(\d+(?:\.\d+)?)\s*([A-Za-z]+)[\s,]*`)
	units    = map[string]time.Duration{
		"ms": time.Millisecond, "s": time.Second, "sec": time.Second, "second": time.Second,
		"m": time.Minute, "min": time.Minute, "minute": time.Minute, "h": time.Hour, "hr": time.Hour, "hour": time.Hour,
		"d": 24 * time.Hour, "day": 24 * time.Hour, "w": 7 * 24 * time.Hour, "week": 7 * 24 * time.Hour,
	}
	// The groups are the day, the hour, the minute, the second, a name of UTC, and an offset. Go prints a
	// zone's name after its offset. A name alone is ambiguous, as CST is.
	dayAndTime = regexp.MustCompile(`^(?:(\d{4}[-/]\d\d?[-/]\d\d?|today|yesterday)(?:t|\s+|_))?(\d\d?):(\d\d)(?::(\d\d(?:[.,]\d{1,9})?))?` +
		`\s*(?:(z|utc|gmt)|([+-](?:0\d|1[0-4])(?::?[0-5]\d)?)(?: [a-z]{3,5})?)?$`)
)

// maxSpan keeps the arithmetic far from an overflow.
const maxSpan = 100 * 365 * 24 * time.Hour

// Span reads a length of time such as 90s, 1h30m, 7d or "10 minutes". A capital M could mean months, and is refused.
func Span(text string) (total time.Duration, ok bool) {
	for ok = text != ""; text != ""; {
		part := spanPart.FindStringSubmatch(text)
		if part == nil || part[2] == "M" {
			return 0, false
		}
		name := strings.ToLower(part[2])
		if len(name) > 2 {
			name = strings.TrimSuffix(name, "s")
		}
		number, err := strconv.ParseFloat(part[1], 64)
		length := number * float64(units[name])
		if err != nil || units[name] == 0 || float64(total)+length > float64(maxSpan) {
			return 0, false
		}
		total, text = total+time.Duration(length), text[len(part[0]):]
	}
	return total, ok
}

// Duration reads what time.ParseDuration reads, or else a Span, such as 7d, with an optional minus sign.
func Duration(text string) (time.Duration, error) {
	d, err := time.ParseDuration(text)
	if err == nil {
		return d, nil
	}
	magnitude, negative := strings.CutPrefix(text, "-")
	switch span, ok := Span(magnitude); {
	case !ok:
		return 0, err
	case negative:
		return -span, nil
	default:
		return span, nil
	}
}

// Moment reads a time as people type it: "latest", which gives the zero time, a span before now such as 10m or
// "2 hours ago", @ and Unix seconds, or a time of day with an optional date and zone. Without a zone, now's location
// must agree with UTC, in which CopyCat prints all times.
func Moment(text string, now time.Time) (time.Time, error) {
	text = strings.TrimSpace(Unquote(strings.TrimSpace(text)))
	lower := strings.ToLower(text)
	if lower == "latest" || lower == "now" {
		return time.Time{}, nil
	}
	if ago, ok := Span(strings.TrimSuffix(strings.TrimPrefix(text, "-"), " ago")); ok {
		return now.Add(-ago), nil
	}
	if digits, ok := strings.CutPrefix(text, "@"); ok {
		if seconds, err := strconv.ParseUint(digits, 10, 35); err == nil {
			return time.Unix(int64(seconds), 0), nil
		}
	}
	m := dayAndTime.FindStringSubmatch(lower)
	if m == nil {
		return time.Time{}, fmt.Errorf("%w: write latest, a span before now such as 10m, or a date, a time and its offset, such as 2026-03-01T09:30:00Z or \"2026-03-01 10:30 +01:00\"", ErrMoment)
	}
	clock := fmt.Sprintf("%s:%s:%s", m[2], m[3], strings.Replace(cmp.Or(m[4], "00"), ",", ".", 1))
	t, err := onDay(m[1], clock, now.In(zoneOf(m[6])))
	if err != nil || t.IsZero() {
		return time.Time{}, fmt.Errorf("%w: there is no such date or time of day", ErrMoment)
	}
	// This machine's today can be another date than UTC's.
	if local, err := onDay(m[1], clock, now); err == nil && m[5]+m[6] == "" && !local.Equal(t) {
		const wall = "2006-01-02T15:04:05.999"
		return time.Time{}, fmt.Errorf("%w: it is ambiguous without a zone: write %sZ for UTC, or %s for this machine's time",
			ErrMoment, t.Format(wall), local.Format(wall+"-07:00"))
	}
	return t, nil
}

// zoneOf returns the zone of an offset such as +01, +0100 or +01:00, and otherwise UTC.
func zoneOf(text string) *time.Location {
	digits := strings.ReplaceAll(text, ":", "")
	if t, err := time.Parse("-0700", (digits + "00000")[:5]); err == nil {
		_, offset := t.Zone()
		return time.FixedZone("", offset)
	}
	return time.UTC
}

// onDay reads a time of day in now's location. An empty day is today.
func onDay(day, clock string, now time.Time) (time.Time, error) {
	switch day {
	case "", "today":
		day = now.Format(time.DateOnly)
	case "yesterday":
		day = now.AddDate(0, 0, -1).Format(time.DateOnly)
	}
	return time.ParseInLocation("2006-1-2 15:04:05", strings.ReplaceAll(day, "/", "-")+" "+clock, now.Location())
}
