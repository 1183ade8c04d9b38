# The image has the static binary and empty directories for its data. `make image` puts them into the build context.
FROM scratch
COPY quorate /quorate
# A link named etcd, where etcd's own image has that program.
COPY bin /usr/local/bin
COPY --chown=65532:65532 data /data
# For the temporary files of commands such as `verify`.
COPY --chown=65532:65532 data /tmp
USER 65532:65532
ENV QUORATE_DATA_DIR=/data QUORATE_API_ADDR=:8080 QUORATE_PEER_URL=:2380
# Return freed memory to the system at once. By default the allocator keeps it, and may never use it again. We measured no loss
# of speed.
ENV MIMALLOC_PURGE_DELAY=0
EXPOSE 8080 2380
VOLUME /data
ENTRYPOINT ["/quorate"]
