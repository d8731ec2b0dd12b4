module github.com/willow-project/willow/clients/conformance/tasks/drivers/go

go 1.26

require github.com/willow-project/willow/clients/go v0.0.0-20270110031234-047ca92a436f

replace github.com/willow-project/willow/clients/go => ../../../../go
