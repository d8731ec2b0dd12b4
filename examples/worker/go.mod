module github.com/willow-project/willow/examples/worker

go 1.26

require github.com/willow-project/willow/clients/go v0.0.0-20261231165917-086ba65c5fb2

replace github.com/willow-project/willow/clients/go => ../../clients/go
