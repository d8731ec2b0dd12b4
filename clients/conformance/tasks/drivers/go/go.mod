module github.com/willow-project/willow/clients/conformance/tasks/drivers/go

go 1.26

require github.com/willow-project/willow/clients/go v0.0.0-20270103043149-7add1e94f1f9

replace github.com/willow-project/willow/clients/go => ../../../../go
