import agents
from deploying import Deployments
from programs import client_of

from agenthub.frameworks.openai_agents import Runner


class TestRunner(Deployments):
    held = "name", "renamed finished tool", "renamed waiting tool", "removed finished tool"
    asked_again = ("argument of waiting tool",)

    async def agent(self, site, code):
        tools = [
            agents.function_tool(
                function,
                needs_approval=name.startswith("refund") and code.approval,
                is_enabled=name != code.conditional or (lambda *_: True),
                failure_error_function=None if site.error else agents.default_tool_error_function,
            )
            for name, function in site.tools(code).items()
        ]
        agent = agents.Agent(
            code.name or "support",
            instructions=code.instructions,
            model=agents.OpenAIResponsesModel(code.model, client_of(site.url)),
            model_settings=agents.ModelSettings(temperature=code.temperature),
            tools=tools,
        )
        return await self.output_of(agent, code.prompt, answerers=code.answerers)

    async def output_of(self, *arguments, **options):
        return (await Runner.run(*arguments, **options)).final_output


class TestStream(TestRunner):
    async def output_of(self, *arguments, **options):
        result = Runner.run_streamed(*arguments, **options)
        async for _ in result.stream_events():
            pass
        return result.final_output
