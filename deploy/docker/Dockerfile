# Builds the release archive and installs it in a Debian image. From the repository root:
#   docker build -f deploy/docker/Dockerfile -t queen:0.1.0 .
FROM debian:12-slim AS build
RUN apt-get update && apt-get install --yes --no-install-recommends ca-certificates python3 python3-pip
WORKDIR /src
COPY . .
RUN scripts/package && mkdir /opt/queen && tar -xzf build/package/queen-*.tar.gz --strip-components=1 -C /opt/queen

FROM debian:12-slim
RUN apt-get update && apt-get install --yes --no-install-recommends ca-certificates && rm -rf /var/lib/apt/lists/* \
    && useradd --uid 10001 --user-group --home-dir /var/lib/queen queen \
    && install -d -o queen -g queen -m 0700 /var/lib/queen
COPY --from=build /opt/queen /opt/queen
ENV PATH=/opt/queen/bin:$PATH
USER 10001:10001
VOLUME /var/lib/queen
EXPOSE 6632 7400 9092
HEALTHCHECK --interval=10s --start-period=60s CMD ["queenctl", "ping"]
ENTRYPOINT ["queen"]
