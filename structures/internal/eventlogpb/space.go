package eventlogpb

// FreesSpace reports whether the command adds no event.
func (c *Command) FreesSpace() bool { return c.Op != Command_APPEND }
