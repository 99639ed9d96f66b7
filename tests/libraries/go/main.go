// A program for Neo4j's Go driver. It panics if a check fails.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/neo4j/neo4j-go-driver/v6/neo4j"
	"github.com/neo4j/neo4j-go-driver/v6/neo4j/config"
)

type object = map[string]any

var (
	ctx    = context.Background()
	driver = connect(os.Getenv("PASSWORD"), trustAuthority)
)

func main() {
	if os.Args[1] == "write" {
		go keepWriting("home", "")
		go keepWriting("named", "neo4j")
		must(io.ReadAll(os.Stdin))
		return
	}
	for _, check := range []func(){paths, bookmarks, retries, rollback, summaries, failures, security, streams, values} {
		query("MATCH (n) DETACH DELETE n", nil)
		check()
	}
}

func connect(password string, options ...func(*config.Config)) neo4j.DriverWithContext {
	login := neo4j.BasicAuth(os.Getenv("USERNAME"), password, "")
	return must(neo4j.NewDriverWithContext("neo4j+s://"+os.Getenv("ADDRESS"), login, options...))
}

func trustAuthority(settings *config.Config) {
	settings.TlsConfig = &tls.Config{RootCAs: x509.NewCertPool()}
	settings.TlsConfig.RootCAs.AppendCertsFromPEM(must(os.ReadFile(os.Getenv("CA_FILE"))))
}

// keepWriting is the workload of the failover test, which describes the output.
func keepWriting(name, database string) {
	for number := 0; ; number++ {
		time.Sleep(200 * time.Millisecond)
		id := fmt.Sprintf("%s/%s/%d", os.Getenv("PROGRAM"), name, number)
		switch err := order(database, id); {
		case err == nil:
			fmt.Println("acknowledged", id)
		case mentions(err, "TransactionCommitFailed") || mentions(err, "Connection lost during commit"):
			fmt.Println("failed", id, err)
		default:
			panic(fmt.Errorf("%s: %w", id, err))
		}
	}
}

// order is not idempotent, so the retry of a committed transaction would show as a duplicate.
func order(database, id string) error {
	session := driver.NewSession(ctx, neo4j.SessionConfig{DatabaseName: database})
	defer session.Close(ctx)
	_, err := session.ExecuteWrite(ctx, func(tx neo4j.ManagedTransaction) (any, error) {
		return tx.Run(ctx, "CREATE (:Order {id: $id})-[:BILLED]->(:Invoice {id: $id})", object{"id": id})
	})
	return err
}

func mentions(err error, text string) bool {
	return err != nil && strings.Contains(err.Error(), text)
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
