"""Debian's Prometheus with the unchanged files of cluster/observability, and the queries of the Grafana dashboard."""

import json
import re
import shutil
import time
from urllib.error import HTTPError, URLError
from urllib.parse import urlencode
from urllib.request import ProxyHandler, build_opener

from machines import Failure
from manual import REPOSITORY

SHIPPED = REPOSITORY / "cluster/observability"
# What Grafana fills in. Its rate interval is at least four scrape intervals.
VARIABLES = {"$job": "strongroom", "$__rate_interval": "1m"}
STEP_SECONDS = 5
ANSWER_SECONDS = 30


def dashboard_queries():
    """Returns the queries of all panels and annotations."""
    queries = []
    json.loads((SHIPPED / "grafana-dashboard.json").read_text(), object_hook=lambda at: queries.append(at.get("expr")))
    return [re.sub(r"\$\w+", lambda name: VARIABLES[name[0]], query) for query in queries if query]


def shipped_alerts():
    return set(re.findall(r"- alert: (\w+)", (SHIPPED / "alerts.yml").read_text()))


class Prometheus:
    def __init__(self, host):
        self.host, self.started = host, time.time()
        for name in "prometheus.yml", "alerts.yml":
            shutil.copy(SHIPPED / name, host.path("/etc/prometheus"))
        host.run("systemctl start prometheus")

    def get(self, path, **parameters):
        url = f"http://{self.host.address}:9090/api/v1/{path}?{urlencode(parameters)}"
        try:
            with build_opener(ProxyHandler({})).open(url, timeout=ANSWER_SECONDS) as answer:
                return json.load(answer)["data"]
        except HTTPError as error:
            raise Failure(f"Prometheus refuses {path} {parameters}: {error.read().decode()}") from error
        except URLError as error:
            raise Failure(f"Prometheus does not answer: {error.reason}") from error

    def values(self, query):
        return [float(series["value"][1]) for series in self.get("query", query=query)["result"]]

    def history(self, query):
        """Returns the labels of each series that the query has had since Prometheus started."""
        answer = self.get("query_range", query=query, start=self.started, end=time.time(), step=STEP_SECONDS)
        return [series["metric"] for series in answer["result"]]

    def evaluated_alerts(self):
        rules = [rule for group in self.get("rules", type="alert")["groups"] for rule in group["rules"]]
        return {rule["name"] for rule in rules if rule["health"] == "ok"}

    def firing(self):
        """Returns the name and the instance of each alert that fires."""
        labels = [alert["labels"] for alert in self.get("alerts")["alerts"] if alert["state"] == "firing"]
        return {(alert["alertname"], alert.get("instance")) for alert in labels}
