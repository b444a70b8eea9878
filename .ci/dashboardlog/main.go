// Command dashboardlog serves the metrics of a node that has an event log open, which copycat serve never has.
// Its argument is the data directory.
package main

import (
	"context"
	"log"
	"net/http"
	"net/http/httptest"
	"os"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/eventlog"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	ctx := context.Background()
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: os.Args[1], Hostname: "127.0.0.1"})
	check(err)
	l, err := eventlog.Open[string](ctx, cc, "audit")
	check(err)
	check(l.SetOffset(ctx, "siem", eventlog.Oldest))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; version=0.0.4")
		check(cc.WriteMetrics(w))
	}))
	log.Print("http=", server.URL)
	select {}
}
