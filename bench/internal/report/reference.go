package report

import "fmt"

const (
	// maxShare is how far noise may lift a system above a reference that should be its ceiling.
	maxShare = 1.2
	// collapseFactor is how far a healthy reference may fall below what is expected of it.
	collapseFactor = 4
)

// CheckReference returns a warning if a reference measurement is too low to compare with, or else "".
// Rates are in bytes per second: of the reference, expected of it (0: unknown), and achieved by the system.
func CheckReference(name string, measured, expected, achieved float64) string {
	var against string
	switch {
	case achieved > maxShare*measured:
		against = fmt.Sprintf("the system itself moved %.1f MB/s", achieved/1e6)
	case expected > collapseFactor*measured:
		against = fmt.Sprintf("%.1f MB/s were expected", expected/1e6)
	default:
		return ""
	}
	return fmt.Sprintf("WARNING: the reference measurement collapsed: %s moved %.1f MB/s, but %s. Repeat the run on a quiet machine.", name, measured/1e6, against)
}

// diskWarning checks the disk probe before a run against the usual rate (0: unknown) and the run's payloads.
func diskWarning(r *Result, usual float64) string {
	probe := r.Machine.DiskRate
	if probe == 0 {
		return ""
	}
	return CheckReference("the disk probe", probe, usual, probe*shareOf(probe, r))
}
