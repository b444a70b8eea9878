package lifecycle

import (
	"cmp"
	"fmt"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	maxVoters   = 9  // each commit waits for a majority of them
	maxLearners = 16 // in one data center; each gets every change
)

// CheckOptions refuses a value that is out of range, and names the root package's option for it.
func CheckOptions(given nodestatus.Alteration) error {
	switch {
	case isOutside(given.Voters, 1, maxVoters), given.Voters != nil && *given.Voters%2 == 0:
		return fmt.Errorf("%w: WithVoters(%d): must be odd, 1 to %d", api.ErrInvalidOptions, *given.Voters, maxVoters)
	case isOutside(given.DataCenters, 1, maxVoters):
		return fmt.Errorf("%w: WithDataCenterReplicas(%d): must be 1 to %d", api.ErrInvalidOptions, *given.DataCenters, maxVoters)
	case isOutside(given.Learners, 0, maxLearners):
		return fmt.Errorf("%w: WithLearnersPerDataCenter(%d): must be 0 to %d", api.ErrInvalidOptions, *given.Learners, maxLearners)
	case isOutside(given.ReadDelay, 0, api.MaxReadDelay):
		return fmt.Errorf("%w: WithReadDelay(%s): must be 0 to %s", api.ErrInvalidOptions, *given.ReadDelay, api.MaxReadDelay)
	}
	return nil
}

func isOutside[T cmp.Ordered](value *T, least, most T) bool {
	return value != nil && (*value < least || *value > most)
}

// OptionsChange converts options that have passed CheckOptions. The number of data centers is the default for the voters.
func OptionsChange(given nodestatus.Alteration) (c api.OptionsChange) {
	if given.Voters == nil && given.DataCenters != nil {
		given.Voters = new(*given.DataCenters | 1) // odd
	}
	c.Options.Voters = uint32(take(&c, api.OptionVoters, given.Voters))
	c.Options.DataCenters = uint32(take(&c, api.OptionDataCenters, given.DataCenters))
	c.Options.LearnersPerDataCenter = uint32(take(&c, api.OptionLearnersPerDataCenter, given.Learners))
	c.Options.PinnedDataCenters = take(&c, api.OptionPinnedDataCenters, given.Pinned)
	c.Options.PreferredDataCenter = take(&c, api.OptionPreferredDataCenter, given.Preferred)
	c.Options.VoterDataCenters = take(&c, api.OptionVoterDataCenters, given.VoterDataCenters)
	c.Options.ReadDelay = take(&c, api.OptionReadDelay, given.ReadDelay)
	return c
}

// take lists an option in c and returns its value, unless it was not given.
func take[T any](c *api.OptionsChange, option api.Option, value *T) (zero T) {
	if value == nil {
		return zero
	}
	c.Fields = append(c.Fields, option)
	return *value
}
