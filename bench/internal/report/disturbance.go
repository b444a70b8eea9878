package report

import (
	"cmp"
	"errors"
	"fmt"
)

// busy is how many cores other programs may use before a run counts as disturbed.
const busy = 0.2

// ErrDisturbed says that other work on the machine has spoiled a run.
var ErrDisturbed = errors.New("disturbed, and therefore not published")

// Crowding describes the cores that other programs used, or returns "" if they are too few to disturb a run.
func Crowding(cores float64) string {
	if cores < busy {
		return ""
	}
	return fmt.Sprintf("other programs used %s cores", digits(cores))
}

// Disturbance says what has spoiled a run of the case, or returns "". A slow disk shows only beside the other runs.
func (c *Case) Disturbance(r *Result) string {
	return cmp.Or(Crowding(r.CoresOthers), CheckReference("the disk probe", r.Machine.DiskRate, c.diskRate(), 0))
}

// CheckUndisturbed returns ErrDisturbed if any run of the case is spoiled.
func (c *Case) CheckUndisturbed() error {
	for _, k := range c.Contenders {
		for i := range k.Runs {
			if why := c.Disturbance(&k.Runs[i]); why != "" {
				return fmt.Errorf("%s: %w: %s, round %d: %s", c.Name, ErrDisturbed, k.Name, k.Runs[i].Run, why)
			}
		}
	}
	return nil
}
