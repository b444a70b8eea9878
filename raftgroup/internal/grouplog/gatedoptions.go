package grouplog

import (
	"slices"

	"github.com/copycat-replication/copycat/raftgroup/api"
)

// GatedOption is an option that a change may name only from some feature level on. Stored logs replay by this rule.
type GatedOption struct {
	Field api.Option
	Level Level
	IsSet func(Options) bool
}

// GatedOptions lists those options, the highest level first.
var GatedOptions = [...]GatedOption{
	{api.OptionVoterDataCenters, voterListLevel, func(o Options) bool { return len(o.VoterDataCenters) > 0 }},
	{api.OptionReadDelay, Level2, func(o Options) bool { return o.ReadDelay != 0 }},
}

// IsIn reports whether a change sets or clears the option.
func (o GatedOption) IsIn(c api.OptionsChange) bool { return slices.Contains(c.Fields, o.Field) }

// Omit returns the rest of a change.
func (o GatedOption) Omit(c api.OptionsChange) api.OptionsChange {
	c.Fields = slices.DeleteFunc(slices.Clone(c.Fields), func(f api.Option) bool { return f == o.Field })
	return c
}

// hasLevelFor reports whether every replica knows the options that a change names.
func (s *State) hasLevelFor(c api.OptionsChange) bool {
	return !slices.ContainsFunc(GatedOptions[:], func(o GatedOption) bool { return o.IsIn(c) && s.Level < o.Level })
}

// IsAnyUncleared reports whether a gated option is set although a change clears it.
func (s *State) IsAnyUncleared(c api.OptionsChange) bool {
	return slices.ContainsFunc(GatedOptions[:], func(o GatedOption) bool { return o.IsIn(c) && !o.IsSet(c.Options) && o.IsSet(s.Options) })
}
