package main

import "testing"

func TestPrimary(t *testing.T) {
	t.Parallel()
	c := serveCluster(t)
	dir := c.program(t, "app", "-dc", "oslo").Status().DataDir
	expectCommand(t, "", 0, "no data center is primary", "primary", dir)
	expectCommand(t, "", 1, `the data centers are ["oslo"]`, "primary", "-set", "olso", dir)
	expectCommand(t, "", 2, "not both", "primary", "-set", "oslo", "-clear", dir)
	expectCommand(t, "", 0, "the primary data center is oslo", "primary", "-set", "Oslo", dir)
	expectCommand(t, "", 0, `{"data_center":"oslo"}`, "primary", "-json", dir)
	expectCommand(t, "", 0, "no data center is primary", "primary", "-clear", dir)
}
