package claimspb

// FreesSpace reports whether the command removes a claim.
func (c *Command) FreesSpace() bool { return c.Op == Command_REMOVE }
