# One static binary, and the public authorities for HTTPS to notification services. `deploy/compose/build` builds it.
FROM scratch
LABEL org.opencontainers.image.title=Quorate org.opencontainers.image.licenses=Apache-2.0
COPY ca-certificates.crt /etc/ssl/certs/
COPY quorate /usr/bin/quorate
USER 65532:65532
ENTRYPOINT ["/usr/bin/quorate"]
