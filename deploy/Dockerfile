# From the root of the repository:
#
#   docker build -f deploy/Dockerfile --build-arg VERSION=v0.1.0 --build-arg COMMIT=$(git rev-parse HEAD) -t postrider:v0.1.0 .

FROM --platform=$BUILDPLATFORM golang:1.27 AS build
ARG TARGETOS TARGETARCH VERSION=devel COMMIT=
COPY . /src
WORKDIR /src/cmd/postrider
RUN --mount=type=cache,target=/go/pkg/mod --mount=type=cache,target=/go/cache \
    GOCACHE=/go/cache CGO_ENABLED=0 GOOS=$TARGETOS GOARCH=$TARGETARCH \
    /src/scripts/alone.sh go build -trimpath -tags grpcnotrace -ldflags "-s -w -X main.release=$VERSION -X main.commit=$COMMIT" -o /postrider .
RUN mkdir /empty && mkdir -m 1777 /empty/tmp

# The program is static, so it needs only CA certificates and time zones.
# scripts/image.py builds the same layout without a container engine.
FROM scratch
COPY --from=build /empty /
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /usr/local/go/lib/time/zoneinfo.zip /usr/share/
ENV PATH=/usr/local/bin ZONEINFO=/usr/share/zoneinfo.zip
# On the PATH, so that "exec CONTAINER postrider status" works without a shell.
COPY --from=build /postrider /usr/local/bin/postrider
COPY LICENSE NOTICE /usr/share/doc/postrider/
# The user is a number, because Kubernetes cannot verify that a named user is not root.
USER 65532:65532
EXPOSE 9464
ENTRYPOINT ["/usr/local/bin/postrider"]
CMD ["relay"]
