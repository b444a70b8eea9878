package peers

import (
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// switchOverTime is how long groups hurry to a primary data center after an operator has named it.
const switchOverTime = time.Minute

// Preference is the cluster's preferred data center, for groups whose options name none.
type Preference struct {
	Primary string    // named by an operator
	Moved   time.Time // when this process saw Primary change
	Favored string    // without a primary: the one that structures prefer, and so the catalog
}

// Preference returns what SetPreference was given last.
func (v *View) Preference() Preference {
	if p := v.prefer.Load(); p != nil {
		return *p
	}
	return Preference{}
}

// SetPreference takes effect with the engine's next look at the nodes.
func (v *View) SetPreference(p Preference) { v.prefer.Store(&p) }

// Placement returns a structure's placement options with the cluster's preference filled in.
func (p Preference) Placement(s id.Structure, options api.Options) placement.Options {
	opt, name := options.Placement(), p.Primary
	if name == "" && s == catalog.ID {
		name = p.Favored
	}
	if opt.PreferredDataCenter == "" && opt.Allows(name) {
		opt.PreferredDataCenter = name
	}
	return opt
}

func (p Preference) role(dataCenter string) api.SiteRole {
	switch {
	case dataCenter == "":
	case placement.SameDataCenter(dataCenter, p.Primary) && time.Since(p.Moved) < switchOverTime:
		return api.SiteNewPrimary
	case placement.SameDataCenter(dataCenter, p.Primary):
		return api.SitePrimary
	case placement.SameDataCenter(dataCenter, p.Favored):
		return api.SiteFavored
	}
	return api.SiteOrdinary
}
