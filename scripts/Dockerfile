# Packs quorlock with the binary for Docker images. Run this in the application's folder:
#
#   docker build --output . --file /path/to/clone/scripts/Dockerfile /path/to/clone
#   npm install ./quorlock-0.1.0.tgz
#
# - Commit the .tgz file with the application. The application's Dockerfile needs it before `npm ci`:
#   COPY package*.json quorlock-*.tgz ./
# - After each build, run `npm install` for the .tgz again: package-lock.json contains its checksum.
# - For Alpine, add `--build-arg system=alpine` to `docker build`.
# - If the server has another processor than this machine, add `--platform linux/amd64` or `--platform linux/arm64`.
# - To run the application outside of Docker too, run `npm pack /path/to/clone` first. The package then has both binaries.

ARG system=bookworm
FROM node:26-$system AS node

FROM rust:1.100-$system AS build
COPY --from=node /usr/local /usr/local
WORKDIR /quorlock
COPY . .
RUN npm ci --ignore-scripts && npm run build && npm pack

FROM scratch
COPY --from=build /quorlock/quorlock-*.tgz /
