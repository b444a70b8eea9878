package main

import (
	"testing"

	"github.com/copycat-replication/copycat/structures/eventlog"
)

func TestConsumersAreListedMovedAndDeleted(t *testing.T) {
	t.Parallel()
	simulate(t, "a a", func(c console) {
		ctx := c.Context()
		l := result(eventlog.Open[string](ctx, c.Node(0), "audit", eventlog.WithRetention(eventlog.Retention{MaxBytes: 200})))(c)
		c = c.on(1)
		if out := c.expect(0, "", "consumers", "audit"); out != "" {
			c.Errorf("a new log lists %q", out)
		}
		result(l.Append(ctx, "a", "b", "c"))(c)
		result(l.Append(ctx, "d", "e"))(c)

		exercise := func() {
			c.expect(0, "siem\toffset 1\tlag 3 (195 B, ", "consumers", "audit")
			c.expect(0, "\tlost 2\tholds false\n", "consumers", "audit")
			c.expect(0, `"x\a"`+"\toffset 5\tlag 1 (65 B, ", "consumers", "audit")
			c.expect(0, `{"name":"siem","offset":1,"lag":3,"bytes":195,"age_ns":`, "consumers", "audit", "-json")

			c.expect(1, `has no consumer "seim"`, "consumers", "audit", "-move", "seim", "-to", "oldest", "-yes")
			c.expect(1, "beyond the next offset", "consumers", "audit", "-move", "siem", "-to", "7", "-yes")
			c.expect(1, "at offset 1 with 3 unprocessed events", "consumers", "audit", "-delete", "siem")
			for to, want := range map[string]string{"oldest": "offset 0\tlag 3", "end": "offset 6\tlag 0", "4": "offset 4\tlag 2"} {
				c.expect(0, "moved consumer siem", "consumers", "audit", "-move", "siem", "-to", to, "-yes")
				c.expect(0, "siem\t"+want, "consumers", "audit")
			}
			confirming := c
			confirming.input = "delete\n"
			confirming.expect(0, `{"name":"siem","done":"deleted"}`, "consumers", "audit", "-delete", "siem", "-json")
			c.expect(1, "has no consumer", "consumers", "audit", "-delete", "siem", "-yes")
		}
		noError(c.T, l.SetOffset(ctx, "x\a", 5))
		noError(c.T, l.SetOffset(ctx, "siem", 1))
		exercise()
		noError(c.T, l.SetOffset(ctx, "siem", 1))
		noError(c.T, l.Close(ctx))
		exercise() // with the command's own copy

		c.expect(2, "go together", "consumers", "audit", "-move", "siem")
		c.expect(2, "go together", "consumers", "audit", "-to", "1")
		c.expect(2, "not both", "consumers", "audit", "-move", "a", "-to", "1", "-delete", "a")
		c.expect(2, "-to must be", "consumers", "audit", "-move", "a", "-to", "-1")
	})
}
