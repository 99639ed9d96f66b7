// The module file for driver 5. The test changes the import paths to match.
module program

go 1.27

require github.com/neo4j/neo4j-go-driver/v5 v5.28.4
