# The image of the controller for rollouts that wait in line. See docs/kubernetes/rollouts.md.
#
#   docker buildx build --file packaging/deployments.Dockerfile --tag willow-deployments clients/go
FROM golang:1.26 AS build
COPY . /go/src/willow
WORKDIR /go/src/willow/deployments
RUN CGO_ENABLED=0 go build -trimpath -ldflags=-s -o /willow-deployments ./willow-deployments

FROM gcr.io/distroless/static-debian12:nonroot
COPY --from=build /willow-deployments /usr/bin/willow-deployments
ENTRYPOINT ["/usr/bin/willow-deployments"]
