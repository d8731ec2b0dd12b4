module github.com/willow-project/willow/clients/conformance/tasks/drivers/go

go 1.26

require github.com/willow-project/willow/clients/go v0.0.0-20261231165917-086ba65c5fb2

replace github.com/willow-project/willow/clients/go => ../../../../go
