module github.com/willow-project/willow/clients/conformance/tasks/drivers/go

go 1.26

require github.com/willow-project/willow/clients/go v0.0.0-20270104140910-1ca5cd92d226

replace github.com/willow-project/willow/clients/go => ../../../../go
