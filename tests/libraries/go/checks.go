package main

import (
	"errors"
	"fmt"
	"math"
	"os"
	"strings"
	"time"
	_ "time/tzdata"

	"github.com/neo4j/neo4j-go-driver/v6/neo4j"
)

// equal compares types and printed forms, which also works for NaN and for times.
func equal(expected, actual any) {
	if want, got := fmt.Sprintf("%T %[1]v", expected), fmt.Sprintf("%T %[1]v", actual); want != got {
		panic(fmt.Sprintf("expected %s, but got %s", want, got))
	}
}

func fails(text string, err error) {
	if !mentions(err, text) {
		panic(fmt.Sprintf("expected %s, but got %v", text, err))
	}
}

func query(statement string, parameters object) *neo4j.EagerResult {
	return must(neo4j.ExecuteQuery(ctx, driver, statement, parameters, neo4j.EagerResultTransformer))
}

func scalar(statement string, parameters object) any {
	return query(statement, parameters).Records[0].Values[0]
}

func single(result neo4j.ResultWithContext, err error) any {
	return must(must(result, err).Single(ctx)).Values[0]
}

// values also compares with literals, so that encoding and decoding errors cannot cancel out.
func values() {
	moment := time.Date(1969, 2, 3, 4, 5, 6, 7, time.FixedZone("Offset", -5400))
	repeatedHour := time.Date(2026, 10, 25, 1, 30, 0, 0, time.UTC).In(must(time.LoadLocation("Europe/Berlin")))
	for _, example := range []struct {
		literal string
		value   any
	}{
		{"true", true},
		{"-9223372036854775808", int64(math.MinInt64)},
		{"5e-324", math.SmallestNonzeroFloat64},
		{"'言葉 🙂'", "言葉 🙂"},
		{"date('1969-02-03')", neo4j.DateOf(moment)},
		{"localtime('04:05:06.000000007')", neo4j.LocalTimeOf(moment)},
		{"time('04:05:06.000000007-01:30')", neo4j.Time(moment)},
		{"localdatetime('1969-02-03T04:05:06.000000007')", neo4j.LocalDateTimeOf(moment)},
		{"datetime('1969-02-03T04:05:06.000000007-01:30')", moment},
		{"datetime('1969-02-03T05:35:06.000000007[UTC]')", moment.UTC()},
		{"datetime('2026-10-25T02:30+01:00[Europe/Berlin]')", repeatedHour},
		{"duration('P1M-2DT-2.5S')", neo4j.DurationOf(1, -2, -3, 500_000_000)},
		{"point({x: 1, y: 2})", neo4j.Point2D{X: 1, Y: 2, SpatialRefId: 7203}},
		{"point({longitude: 1, latitude: 2, height: 3})", neo4j.Point3D{X: 1, Y: 2, Z: 3, SpatialRefId: 4979}},
		{"0.0 / 0.0", math.NaN()},
		{"-1.0 / 0.0", math.Inf(-1)},
	} {
		equal(example.value, scalar("RETURN "+example.literal, nil))
		store(example.value)
		store([]any{example.value, example.value})
	}
	store([]byte{0, 255})
	store(strings.Repeat("é", 200_000))
	nested := object{"list": []any{1, nil, object{"empty": []any{}}}}
	equal(nested, scalar("RETURN $nested", object{"nested": nested}))
}

func store(value any) {
	id := scalar("CREATE (n {value: $value}) RETURN elementId(n)", object{"value": value})
	equal(value, scalar("MATCH (n) WHERE elementId(n) = $id RETURN n.value", object{"id": id}))
}

func paths() {
	path := scalar("CREATE p = (:A)-[:R]->(:B)<-[:S {weight: 1}]-(:C {name: 'c'}) RETURN p", nil).(neo4j.Path)
	equal([]string{"A"}, path.Nodes[0].Labels)
	equal(object{"name": "c"}, path.Nodes[2].Props)
	equal(path.Nodes[2].ElementId, path.Relationships[1].StartElementId)
	equal(path.Relationships[1], scalar("MATCH ()-[s:S]->() RETURN s", nil))
}

func bookmarks() {
	causal := neo4j.WithTxMetadata(object{"kotoba.consistency": "read_your_writes"})
	for count := int64(1); count <= 6; count++ {
		writer := driver.NewSession(ctx, neo4j.SessionConfig{})
		must(must(writer.Run(ctx, "CREATE (:Post)", nil)).Consume(ctx))
		equal(1, len(writer.LastBookmarks()))
		reader := driver.NewSession(ctx, neo4j.SessionConfig{Bookmarks: writer.LastBookmarks()})
		equal(count, must(reader.ExecuteRead(ctx, func(tx neo4j.ManagedTransaction) (any, error) {
			return single(tx.Run(ctx, "MATCH (p:Post) RETURN count(p)", nil)), nil
		}, causal)))
		writer.Close(ctx)
		reader.Close(ctx)
	}
}

func write(work neo4j.ManagedTransactionWork) error {
	session := driver.NewSession(ctx, neo4j.SessionConfig{})
	defer session.Close(ctx)
	_, err := session.ExecuteWrite(ctx, work)
	return err
}

func retries() {
	query("CREATE (:Counter {count: 0})", nil)
	equal(nil, write(func(tx neo4j.ManagedTransaction) (any, error) {
		count := single(tx.Run(ctx, "MATCH (c:Counter) RETURN c.count", nil)).(int64)
		if count == 0 {
			query("MATCH (c:Counter) SET c.count = 10", nil)
		}
		return tx.Run(ctx, "MATCH (c:Counter) SET c.count = $count", object{"count": count + 1})
	}))
	equal(int64(11), scalar("MATCH (c:Counter) RETURN c.count", nil))
}

func rollback() {
	fails("abandoned", write(func(tx neo4j.ManagedTransaction) (any, error) {
		must(tx.Run(ctx, "CREATE (:Draft)", nil))
		equal(int64(1), single(tx.Run(ctx, "MATCH (d:Draft) RETURN count(d)", nil)))
		return nil, errors.New("abandoned")
	}))
	equal(int64(0), scalar("MATCH (d:Draft) RETURN count(d)", nil))
}

func streams() {
	equal(nil, write(func(tx neo4j.ManagedTransaction) (any, error) {
		var results []neo4j.ResultWithContext
		for len(results) < 12 {
			results = append(results, must(tx.Run(ctx, "UNWIND range(1, 2500) AS n RETURN n", nil)))
		}
		equal(2500, len(must(results[5].Collect(ctx))))
		return nil, nil
	}))
}

func summaries() {
	summary := query("CREATE (:A {x: 1})-[:R]->(:A)", nil).Summary
	equal(neo4j.StatementTypeWriteOnly, summary.StatementType())
	equal(2, summary.Counters().NodesCreated())
	equal(true, summary.Counters().ContainsUpdates())
	equal(os.Getenv("USERNAME"), summary.Database().Name())
	equal([]string{"a"}, query("EXPLAIN MATCH (a:A) RETURN a", nil).Summary.Plan().Identifiers())
	equal(int64(2), query("PROFILE MATCH (a:A) RETURN a", nil).Summary.Profile().Records())
	warning := query("MATCH (n:Absent) RETURN n", nil).Summary.Notifications()[0]
	equal("Neo.ClientNotification.Statement.UnknownLabelWarning", warning.Code())
}

func failures() {
	query("CREATE CONSTRAINT FOR (u:User) REQUIRE u.id IS UNIQUE", nil)
	for _, example := range [][2]string{
		{"RETURN", "Statement.SyntaxError"},
		{"UNWIND [1, 0] AS n RETURN 1 / n", "Statement.ArithmeticError"},
		{"CREATE (:User {id: 1}), (:User {id: 1})", "Schema.ConstraintValidationFailed"},
		{"CREATE DATABASE other", "Security.Forbidden"},
	} {
		_, err := neo4j.ExecuteQuery(ctx, driver, example[0], nil, neo4j.EagerResultTransformer)
		fails("Neo.ClientError."+example[1], err)
	}
}

func security() {
	fails("unknown authority", connect(os.Getenv("PASSWORD")).VerifyConnectivity(ctx))
	fails("Security.Unauthorized", connect("wrong", trustAuthority).VerifyConnectivity(ctx))
}
