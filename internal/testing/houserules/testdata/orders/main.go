// Orders is the application that the manual's backup and monitoring commands assume.
package main

import (
	"context"
	"log"
	"net/http"
	"os"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/admin"
	"github.com/copycat-replication/copycat/structures/kv"
)

func main() {
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: os.Args[1], DataCenter: "dublin"})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := kv.Open[int](context.Background(), cc, "orders"); err != nil {
		log.Fatal(err)
	}
	log.Fatal(http.ListenAndServe("127.0.0.1:8080", http.StripPrefix("/admin", admin.Handler(cc))))
}
