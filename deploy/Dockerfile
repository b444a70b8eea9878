# The build context is the repository's root.
FROM golang:1.27-trixie AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN go build -o /out/copycat ./cmd/copycat

FROM debian:trixie-slim
# An archive checks its S3 server with these CAs.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates && rm -r /var/lib/apt/lists
# A new Docker volume gets the owner of the directory that it is mounted on.
RUN install -d -m 0700 -o 65532 -g 65532 /var/lib/copycat /var/lib/copycat-backups /var/lib/copycat-archive && install -d -o 65532 -g 65532 /etc/copycat
COPY --from=build /out/copycat /src/deploy/copycat-backup /usr/local/bin/
USER 65532:65532
ENV COPYCAT_DIR=/var/lib/copycat
EXPOSE 11983 12983 12983/udp 8080
ENTRYPOINT ["copycat"]
CMD ["serve"]
