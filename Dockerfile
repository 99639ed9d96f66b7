# Image of one server. All settings are environment variables; see docs/configuration.md.

FROM python:3.14-slim AS build
WORKDIR /build
RUN python3 -m venv --without-pip /opt/kotoba
# Dependencies have their own layer, so a source change does not download them again.
COPY pyproject.toml constraints.txt ./
RUN python3 -c 'import tomllib; \
        project = tomllib.load(open("pyproject.toml", "rb"))["project"]; \
        extras = project["optional-dependencies"]; \
        print(*project["dependencies"], *extras["neo4j"], *extras["telemetry"], sep="\n")' \
        > requirements.txt \
    && pip --python /opt/kotoba install --no-cache-dir -c constraints.txt -r requirements.txt
COPY . .
# Newer releases of pip apply only the second variable to build requirements.
RUN PIP_CONSTRAINT=/build/constraints.txt PIP_BUILD_CONSTRAINT=/build/constraints.txt \
    pip --python /opt/kotoba install --no-cache-dir --no-deps .

FROM python:3.14-slim
RUN groupadd --gid 1000 kotoba \
    && useradd --uid 1000 --gid 1000 --no-create-home --home-dir /data kotoba \
    && install --directory --owner=kotoba --group=kotoba /data
COPY --from=build /opt/kotoba /opt/kotoba
ENV PATH=/opt/kotoba/bin:$PATH \
    KOTOBA_ADDRESS=0.0.0.0:8080 \
    KOTOBA_DATA_DIR=/data
# Numeric, so that Kubernetes can verify that it is not root.
USER 1000:1000
WORKDIR /data
# The operator must configure security or pass --insecure; see docs/operate/tls.md.
EXPOSE 8080 7687
# Healthy means caught up, so `docker compose up --wait` paces a rolling restart.
HEALTHCHECK --interval=5s --timeout=5s --start-period=10m CMD ["python", "-c", "\
import http.client, os, ssl; \
ssl._create_default_https_context = ssl._create_unverified_context; \
kind = 'HTTPSConnection' if os.environ.get('KOTOBA_TLS_CERT') else 'HTTPConnection'; \
node = getattr(http.client, kind)(os.environ['KOTOBA_ADDRESS'], timeout=2); \
node.request('GET', '/readyz/caught-up'); \
raise SystemExit(node.getresponse().status != 200)"]
ENTRYPOINT ["kotoba-cluster"]
